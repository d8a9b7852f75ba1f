//! Any bytes as a frame of a link, a handshake and a control message between nodes: no decoder panics, and a control
//! message that was decoded and encoded is not changed by doing so again.

pub fn run(data: &[u8]) {
    let _ = fairlead_engine::cluster::decode_frame(data);
    if let Some(encoded) = fairlead_cluster::decode_control(data) {
        assert_eq!(fairlead_cluster::decode_control(&encoded), Some(encoded));
    }
}
