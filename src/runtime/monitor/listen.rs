//! Opens the socket that serves metrics and health.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::{TcpListener, TcpSocket};

pub(crate) async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    TcpListener::bind(if TcpSocket::new_v6().is_ok() { address } else { without_ipv6(address) }).await
}

/// `[::]` means every address, also where the kernel has no IPv6.
fn without_ipv6(address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() { (Ipv4Addr::UNSPECIFIED, address.port()).into() } else { address }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::listen::Listen;

    #[test]
    fn only_the_wildcard_falls_back_to_ipv4() {
        for (given, used) in [("[::]:9464", "0.0.0.0:9464"), ("[::1]:1", "[::1]:1"), ("127.0.0.1:1", "127.0.0.1:1")] {
            assert_eq!(without_ipv6(given.parse().unwrap()).to_string(), used);
        }
    }

    #[test]
    fn an_address_is_written_with_its_port_and_off_is_none() {
        assert_eq!("off".parse(), Ok(Listen::Off));
        for address in ["127.0.0.1:9464", "[::1]:0", "0.0.0.0:80"] {
            assert_eq!(address.parse::<Listen>().unwrap().to_string(), address);
        }
        for wrong in ["", "9464", ":9464", "localhost:9464", "127.0.0.1"] {
            assert!(wrong.parse::<Listen>().is_err(), "{wrong}");
        }
    }
}
