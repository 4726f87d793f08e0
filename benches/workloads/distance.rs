//! A TCP proxy that adds a round trip. It uses threads, because the runtime's timer is too coarse.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

/// The URL of the same database, this much further away. The proxy ends with the process.
pub(crate) fn url(url: &str, round_trip: Duration) -> String {
    if round_trip.is_zero() {
        return url.to_owned();
    }
    let (credentials, rest) = url.rsplit_once('@').expect("the URL names a role");
    let (server, database) = rest.split_once('/').expect("the URL names a database");
    let (server, listener) = (server.to_owned(), TcpListener::bind("127.0.0.1:0").unwrap());
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for client in listener.incoming() {
            let (client, server) = (client.unwrap(), TcpStream::connect(&server).unwrap());
            let (to_client, from_server) = (client.try_clone().unwrap(), server.try_clone().unwrap());
            thread::spawn(move || forward(client, server, round_trip));
            thread::spawn(move || forward(from_server, to_client, Duration::ZERO));
        }
    });
    format!("{credentials}@{address}/{database}")
}

fn forward(mut from: TcpStream, mut to: TcpStream, delay: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let mut buffer = vec![0; 1 << 20];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        thread::sleep(delay);
        to.write_all(&buffer[..length])?;
    }
    to.shutdown(Shutdown::Both)
}
