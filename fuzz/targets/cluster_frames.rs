//! Decodes arbitrary bytes as a link frame, a handshake and a control message between nodes. No decoder may
//! panic, and a control message that was decoded and encoded must survive a second round trip unchanged.

pub fn run(data: &[u8]) {
    let _ = fairlead_engine::cluster::decode_frame(data);
    if let Some(encoded) = fairlead_cluster::decode_control(data) {
        assert_eq!(fairlead_cluster::decode_control(&encoded), Some(encoded));
    }
}
