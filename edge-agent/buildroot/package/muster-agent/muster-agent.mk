################################################################################
#
# muster-agent
#
################################################################################

# The unpacked archive of `./ops/package --for TARGET`
MUSTER_AGENT_SITE = $(BR2_EXTERNAL_MUSTER_PATH)/../../..
MUSTER_AGENT_SITE_METHOD = local
MUSTER_AGENT_LICENSE = Apache-2.0, MIT, ISC, BSD-3-Clause, Unicode-3.0
MUSTER_AGENT_LICENSE_FILES = share/doc/muster-agent/copyright.gz
# The binary is prebuilt and statically linked.
MUSTER_AGENT_ADD_TOOLCHAIN_DEPENDENCY = NO

# The user ID is fixed, because the state outlives the image, and an automatic ID depends on the other packages.
define MUSTER_AGENT_USERS
	muster 873 muster 873 * - - - muster agent
endef

define MUSTER_AGENT_PERMISSIONS
	/etc/muster d 750 0 muster - - - - -
	/etc/muster/agent.toml F 640 0 muster - - - - -
	/etc/muster/lot.firmware.json F 640 0 muster - - - - -
endef

define MUSTER_AGENT_INSTALL_TARGET_CMDS
	$(INSTALL) -D -m 0755 $(@D)/bin/muster-agent $(TARGET_DIR)/usr/bin/muster-agent
endef

define MUSTER_AGENT_INSTALL_INIT_SYSV
	$(INSTALL) -D -m 0755 $(@D)/share/muster-agent/S80muster-agent $(TARGET_DIR)/etc/init.d/S80muster-agent
	$(INSTALL) -D -m 0755 $(@D)/share/muster-agent/S81muster-proxy $(TARGET_DIR)/etc/init.d/S81muster-proxy
endef

define MUSTER_AGENT_INSTALL_INIT_SYSTEMD
	$(INSTALL) -D -m 0644 -t $(TARGET_DIR)/usr/lib/systemd/system $(@D)/lib/systemd/system/muster-*
	$(INSTALL) -D -m 0644 -t $(TARGET_DIR)/usr/lib/tmpfiles.d $(@D)/lib/tmpfiles.d/muster-agent.conf
endef

$(eval $(generic-package))
