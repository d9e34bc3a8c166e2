//! Sockets that move between the epoll set and the ring lose no byte and no event.

use crate::echo::{CLOSE, HOLD, LONG_REPLY, Server, config, start_on};
use ringkeeper_net::{ListenerProtocol, MemoryLimits, SocketsConfig};
use ringkeeper_runtime::Runtime;
use socket2::SockRef;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

/// More short messages than a socket needs to move to the ring.
const SHORT_RUN: usize = 12;

fn server() -> Option<Server> {
    if let Err(cause) = ringkeeper_runtime::probe_sockets() {
        eprintln!("SKIPPED: {cause}");
        return None;
    }
    Some(start_on(
        Runtime::Ring,
        SocketsConfig { max_unsent: 64 << 20, ..config() },
        ListenerProtocol::Plain,
        MemoryLimits::NONE,
    ))
}

fn frame(payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[..], payload].concat()
}

fn expect(stream: &mut TcpStream, bytes: &[u8]) {
    let mut received = vec![0; bytes.len()];
    stream.read_exact(&mut received).unwrap();
    assert!(received == bytes, "other bytes came back");
}

fn move_to_ring(stream: &mut TcpStream) {
    for number in 0..SHORT_RUN {
        stream.write_all(&frame(&[number as u8])).unwrap();
        expect(stream, &frame(&[number as u8]));
    }
}

fn connect(server: &Server) -> TcpStream {
    let mut stream = TcpStream::connect(server.addr).unwrap();
    stream.set_nodelay(true).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    move_to_ring(&mut stream);
    stream
}

#[test]
fn short_and_long_messages_and_back_pressure_alternate() {
    let Some(server) = server() else { return };
    std::thread::scope(|scope| {
        for seed in 1..=4_u64 {
            let (mut stream, mut state) = (connect(&server), seed);
            scope.spawn(move || {
                let mut below = |limit: usize| {
                    state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                    (state >> 33) as usize % limit
                };
                for round in 0..60 {
                    let mut sent = Vec::new();
                    for _ in 0..=below(6) {
                        let length = [1, 100, 2043, 2044, 2045, 4092, 5000, 70_000][below(8)];
                        let payload: Vec<u8> = (round..round + length).map(|byte| byte as u8).collect();
                        let next = frame(if below(4) == 0 { HOLD } else { &payload });
                        stream.write_all(&next).unwrap();
                        sent.extend(next);
                    }
                    expect(&mut stream, &sent);
                    move_to_ring(&mut stream);
                }
            });
        }
    });
}

#[test]
fn replies_keep_their_order_when_the_socket_fills_up() {
    let Some(server) = server() else { return };
    let mut stream = connect(&server);
    SockRef::from(&stream).set_recv_buffer_size(64 << 10).unwrap();
    // One request at a time keeps the socket on the ring until a deferred send finds no room.
    let mut sent = Vec::new();
    for number in 0..4_000_u32 {
        let next = frame(&number.to_be_bytes().repeat(450));
        stream.write_all(&next).unwrap();
        sent.extend(next);
        std::thread::sleep(Duration::from_micros(100));
    }
    expect(&mut stream, &sent);
    move_to_ring(&mut stream);
}

#[test]
fn the_last_output_arrives_whichever_side_closes() {
    let Some(server) = server() else { return };
    let (mut stream, mut rest) = (connect(&server), Vec::new());
    stream.write_all(&[frame(b"short"), frame(CLOSE)].concat()).unwrap();
    expect(&mut stream, &frame(b"short"));
    assert_eq!(stream.read_to_end(&mut rest).unwrap(), 4 + LONG_REPLY);

    let mut stream = connect(&server);
    stream.shutdown(Shutdown::Write).unwrap();
    assert_eq!(stream.read(&mut [0]).unwrap(), 0, "the server has closed its socket, and no request keeps it open");
}

#[test]
fn more_sockets_than_buffers_receive_at_once() {
    let Some(server) = server() else { return };
    let mut streams: Vec<TcpStream> = (0..300).map(|_| connect(&server)).collect();
    for round in 0..5 {
        streams.iter_mut().for_each(|stream| stream.write_all(&frame(&[round; 1_000])).unwrap());
        streams.iter_mut().for_each(|stream| expect(stream, &frame(&[round; 1_000])));
    }
}
