//! Memory for the small messages of a queue.
//!
//! Chunks are filled from front to back, and freed when all their messages are dead. The first chunk grows with
//! its messages up to 4 KiB, so that thousands of quiet queues use little memory. Later chunks double up to 256 KiB.
//! [`Chunks::trim`] makes an empty queue start small again. A dead chunk between live chunks costs only its header.
//!
//! A full chunk never changes, so batches of deliveries can refer to it instead of copying its messages.

use super::packed::{Lengths, PackedMessages};
use crate::message::MessageView;
use std::collections::VecDeque;
use std::sync::Arc;

/// A chunk grows to this size before another one is started.
const SMALLEST: usize = 4 * 1024;
const LARGEST: usize = 256 * 1024;

#[derive(Debug, Default)]
struct Chunk<M> {
    messages: M,
    /// The number of living messages.
    live: u32,
}

/// The messages are `None` once all of them are dead.
type FullChunk = Chunk<Option<Arc<PackedMessages>>>;

/// The chunks of a queue in the order of their numbers.
#[derive(Debug, Default)]
pub(crate) struct Chunks {
    /// Chunks that have no more room.
    full: VecDeque<FullChunk>,
    /// The chunk that new messages go to. Its number follows those of the full chunks.
    filling: Chunk<PackedMessages>,
    /// The number of the first full chunk. Numbers wrap around.
    first: u32,
    /// The number of the chunk that is being filled.
    number: u32,
    /// The memory of a dead chunk, for the next one. No batch refers to it.
    spare: Option<Arc<PackedMessages>>,
    /// Bytes allocated for chunks and their labels.
    allocated: usize,
}

impl Chunks {
    /// Copy a message of these lengths into a chunk. Returns the number of the chunk, and the offset.
    #[inline]
    pub(crate) fn store(&mut self, message: &MessageView<'_>, lengths: Lengths) -> (u32, u32) {
        let bytes = &self.filling.messages.bytes;
        if bytes.capacity() - bytes.len() < lengths.packed() {
            self.open(lengths.packed());
        }
        let Chunk { messages, live } = &mut self.filling;
        let before = messages.labels.memory();
        let (offset, _) = messages.push(message, lengths);
        self.allocated += messages.labels.memory() - before;
        *live += 1;
        (self.number, offset)
    }

    /// The message at that place.
    #[inline]
    pub(crate) fn view(&self, chunk: u32, offset: u32) -> MessageView<'_> {
        let messages = self.full(chunk).map_or(&self.filling.messages, |full| full);
        messages.view(offset, messages.header(offset).0)
    }

    /// The messages of a chunk that has living ones. `None` if the chunk is still being filled.
    #[inline]
    pub(crate) fn full(&self, chunk: u32) -> Option<&Arc<PackedMessages>> {
        if chunk == self.number {
            return None;
        }
        let messages = self.full[chunk.wrapping_sub(self.first) as usize].messages.as_ref();
        Some(messages.unwrap_or_else(|| unreachable!("an entry refers to a dead chunk")))
    }

    /// Note that this many messages of a chunk are dead.
    #[inline]
    pub(crate) fn release(&mut self, chunk: u32, messages: u32) {
        if chunk == self.number {
            self.filling.live -= messages;
            if self.filling.live == 0 && messages > 0 {
                self.restart();
            }
            return;
        }
        let index = chunk.wrapping_sub(self.first) as usize;
        let Some(chunk) = self.full.get_mut(index) else { return };
        chunk.live -= messages;
        if chunk.live == 0 && messages > 0 {
            self.free(index);
        }
    }

    /// Frees the memory that is only kept for future messages.
    pub(crate) fn trim(&mut self) {
        self.allocated -= self.spare.take().map_or(0, |spare| spare.memory());
        if self.filling.live == 0 {
            self.allocated -= std::mem::take(&mut self.filling.messages).memory();
        }
        if self.full.is_empty() && self.filling.live == 0 {
            let number = self.number.wrapping_add(1);
            *self = Chunks { first: number, number, ..Chunks::default() };
        }
    }

    /// Bytes that the chunks take, including their headers.
    pub(crate) fn memory(&self) -> usize {
        self.allocated + self.full.capacity() * size_of::<FullChunk>()
    }

    /// Grow the chunk or start a new one, because a message of that length does not fit.
    #[cold]
    #[inline(never)]
    fn open(&mut self, length: usize) {
        let bytes = &mut self.filling.messages.bytes;
        let (before, needed) = (bytes.capacity(), bytes.len() + length);
        if needed <= SMALLEST {
            bytes.reserve_exact(needed.next_power_of_two() - bytes.len());
            self.allocated += bytes.capacity() - before;
            return;
        }
        let wanted = (before * 2).clamp(SMALLEST, LARGEST).max(length);
        let spare = self.spare.take_if(|spare| spare.bytes.capacity() >= wanted);
        let mut shared = spare.unwrap_or_else(|| {
            let messages = PackedMessages { bytes: Vec::with_capacity(wanted), ..PackedMessages::default() };
            self.allocated += messages.memory();
            Arc::new(messages)
        });
        let empty = Arc::get_mut(&mut shared).unwrap_or_else(|| unreachable!("a spare chunk is not shared"));
        std::mem::swap(empty, &mut self.filling.messages);
        match std::mem::take(&mut self.filling.live) {
            0 => self.allocated -= shared.memory(),
            live => {
                self.full.push_back(Chunk { messages: Some(shared), live });
                self.number = self.number.wrapping_add(1);
            }
        }
    }

    /// Fill the current chunk from its front again, because all its messages are dead.
    #[cold]
    #[inline(never)]
    fn restart(&mut self) {
        self.allocated -= clear(&mut self.filling.messages);
    }

    /// Free a full chunk, because all its messages are dead.
    #[cold]
    #[inline(never)]
    fn free(&mut self, index: usize) {
        let mut unused = self.full[index].messages.take();
        if let Some(messages) = unused.as_mut().and_then(Arc::get_mut)
            && self.spare.as_ref().is_none_or(|spare| spare.bytes.capacity() < messages.bytes.capacity())
        {
            self.allocated -= clear(messages);
            std::mem::swap(&mut self.spare, &mut unused);
        }
        self.allocated -= unused.map_or(0, |messages| messages.memory());
        while self.full.front().is_some_and(|chunk| chunk.live == 0) {
            self.full.pop_front();
            self.first = self.first.wrapping_add(1);
        }
        if self.full.is_empty() {
            self.full.shrink_to(4);
        }
    }
}

/// Empties a chunk, and returns the bytes that this has freed. Messages with changing keys need a label each, so the
/// labels keep memory in proportion to the chunk's size.
fn clear(messages: &mut PackedMessages) -> usize {
    let before = messages.memory();
    messages.bytes.clear();
    messages.labels.clear(messages.bytes.capacity() / 4);
    before - messages.memory()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{ConnectionId, Origin};
    use crate::message::Body;
    use crate::queue::entries::packed;

    fn store(chunks: &mut Chunks, key: &str, body: &[u8]) -> (u32, u32) {
        let message = MessageView {
            origin: Origin::Amqp091,
            persistent: false,
            publisher: ConnectionId(0),
            exchange: "",
            routing_key: key,
            head: &[],
            body: Body::Slice(body),
            overlay: None,
            shared: None,
        };
        let lengths = packed::lengths(&message).expect("it is small");
        chunks.store(&message, lengths)
    }

    fn body(chunks: &Chunks, (chunk, offset): (u32, u32)) -> Vec<u8> {
        match chunks.view(chunk, offset).body {
            Body::Slice(slice) => slice.to_vec(),
            Body::Segments(_) => unreachable!("packed bodies are slices"),
        }
    }

    /// Bytes allocated, counted afresh.
    fn counted(chunks: &Chunks) -> usize {
        let shared = chunks.full.iter().flat_map(|chunk| &chunk.messages).chain(&chunks.spare);
        shared.map(|messages| messages.memory()).sum::<usize>()
            + chunks.filling.messages.memory()
            + chunks.full.capacity() * size_of::<FullChunk>()
    }

    #[test]
    fn chunks_are_freed_when_all_in_them_is_dead() {
        let mut chunks = Chunks::default();
        assert_eq!(chunks.memory(), 0, "a queue never used holds nothing");
        let places: Vec<_> = (0..40_000u32).map(|n| store(&mut chunks, "k", &n.to_le_bytes())).collect();
        let full = chunks.memory();
        assert!((40_000 * 12..40_000 * 12 + 2 * LARGEST).contains(&full), "{full}");
        assert_eq!(full, counted(&chunks));
        for (n, place) in places.iter().enumerate().skip(1) {
            assert_eq!(body(&chunks, *place), u32::try_from(n).expect("small").to_le_bytes());
            chunks.release(place.0, 1);
        }
        // The first message keeps its own small chunk. The last chunk and one spare stay for new messages.
        assert_eq!(body(&chunks, places[0]), 0u32.to_le_bytes());
        assert!(
            chunks.memory() < SMALLEST + 2 * LARGEST + 64 * size_of::<FullChunk>(),
            "{}",
            chunks.memory()
        );
        assert_eq!(chunks.memory(), counted(&chunks));
        chunks.release(places[0].0, 1);
        chunks.trim();
        assert_eq!(chunks.memory(), 0);
        let again = store(&mut chunks, "k", b"again");
        assert_eq!(body(&chunks, again), b"again");
        assert_eq!(chunks.filling.messages.bytes.capacity(), 16);
    }

    #[test]
    fn a_queue_that_bounces_between_full_and_empty_allocates_once() {
        let mut chunks = Chunks::default();
        let mut seen = Vec::new();
        for _ in 0..50 {
            let places: Vec<_> = (0..100u8).map(|n| store(&mut chunks, "k", &[n; 16])).collect();
            places.iter().for_each(|place| chunks.release(place.0, 1));
            seen.push(chunks.memory());
        }
        seen.dedup();
        assert_eq!(seen.len(), 1, "memory moved: {seen:?}");
    }

    #[test]
    fn counted_memory_is_exact_whatever_the_keys_and_the_order_of_removal() {
        let mut chunks = Chunks::default();
        let mut alive = std::collections::VecDeque::new();
        for n in 0..20_000u32 {
            let key = format!("key-{}", n / 3);
            alive.push_back((n, store(&mut chunks, &key, &n.to_le_bytes())));
            while alive.len() > 700 {
                // Every other message lives longer.
                let at = if n % 2 == 0 { 0 } else { alive.len() / 2 };
                let (n, place) = alive.remove(at).expect("there are 700");
                assert_eq!(body(&chunks, place), n.to_le_bytes());
                chunks.release(place.0, 1);
            }
        }
        assert_eq!(chunks.memory(), counted(&chunks));
        for (_, place) in alive {
            chunks.release(place.0, 1);
        }
        assert_eq!(chunks.memory(), counted(&chunks));
        assert_eq!(chunks.full.len(), 0);
    }
}
