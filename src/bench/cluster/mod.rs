//! Two nodes as one target: publishers use one, consumers the other.

use crate::error::Error;
use crate::http;
use crate::target::Target;
use fairlead_client::Address;
use std::net::{Ipv4Addr, TcpListener};
use std::time::{Duration, Instant};

/// How long started nodes may take to form their cluster.
const PATIENCE: Duration = Duration::from_secs(30);

/// The node that publishers use.
#[derive(Clone, Debug)]
pub enum SecondNode {
    /// It is started as the first one is.
    Started,
    /// It runs already.
    Url(Box<Address>),
}

/// The configurations of two nodes on free ports of this machine.
pub fn configurations() -> Result<[String; 2], Error> {
    let free = || {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.local_addr().map(|address| (address, listener))
    };
    let free = || free().map_err(Error::system("find a free port"));
    // Both ports are held at once, so they differ.
    let ((a, _first), (b, _second)) = (free()?, free()?);
    Ok([("a", a), ("b", b)].map(|(name, own)| {
        format!("cluster: {{name: {name}, listen: '{own}', peers: {{a: '{a}', b: '{b}'}}}}\n")
    }))
}

/// Waits until a started node has joined its cluster.
pub async fn joined(node: &Target) -> Result<(), Error> {
    let began = Instant::now();
    while let Some(port) = node.http
        && http::get(port, "/health/ready").await?.status != 200
    {
        if began.elapsed() > PATIENCE {
            return Err(Error::TooLong { target: node.name.clone(), seconds: PATIENCE.as_secs() });
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}
