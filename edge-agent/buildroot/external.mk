include $(BR2_EXTERNAL_MUSTER_PATH)/package/muster-agent/muster-agent.mk
