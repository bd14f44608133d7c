//! Networks with fixed addresses, which the nodes' certificates need, and partitions.

use super::container::Container;
use super::engine::{block_on, client, run_label};
use std::net::Ipv4Addr;
use testcontainers::bollard::models::{
    EndpointIpamConfig, EndpointSettings, Ipam, IpamConfig, NetworkConnectRequest, NetworkCreateRequest,
    NetworkDisconnectRequest,
};

/// A bridge network. Dropping it removes it, so drop its containers first.
pub struct Network {
    pub name: String,
    subnet: u8,
}

impl Network {
    /// Takes the first free subnet.
    pub async fn create(name: &str) -> Self {
        let mut last_error = None;
        for subnet in 0..=u8::MAX {
            let range =
                IpamConfig { subnet: Some(format!("{}/24", address(subnet, 0))), ..Default::default() };
            let request = NetworkCreateRequest {
                name: name.to_owned(),
                ipam: Some(Ipam { config: Some(vec![range]), ..Default::default() }),
                labels: Some([run_label()].into()),
                ..Default::default()
            };
            match client().await.create_network(request).await {
                Ok(_) => return Network { name: name.to_owned(), subnet },
                Err(error) => last_error = Some(error),
            }
        }
        panic!("no subnet is free for {name}: {last_error:?}")
    }

    /// Host 1 is the gateway.
    pub fn address(&self, host: u8) -> Ipv4Addr {
        address(self.subnet, host)
    }

    pub async fn connect(&self, container: &Container, host: u8) {
        let fixed =
            EndpointIpamConfig { ipv4_address: Some(self.address(host).to_string()), ..Default::default() };
        let request = NetworkConnectRequest {
            container: container.id().to_owned(),
            endpoint_config: Some(EndpointSettings { ipam_config: Some(fixed), ..Default::default() }),
        };
        client().await.connect_network(&self.name, request).await.unwrap();
    }

    pub async fn disconnect(&self, container: &Container) {
        let request = NetworkDisconnectRequest { container: container.id().to_owned(), force: Some(true) };
        client().await.disconnect_network(&self.name, request).await.unwrap();
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let removed = block_on(async { client().await.remove_network(&self.name).await });
        assert!(removed.is_ok() || std::thread::panicking(), "{} is left: {removed:?}", self.name);
    }
}

fn address(subnet: u8, host: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 213, subnet, host)
}
