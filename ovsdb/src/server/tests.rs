//! Places for clients, and peers that never become one.

use weft_stream::pki::{Directory, Existing, Period};
use weft_stream::{PeerName, Remote, dial};

use super::*;
use crate::fixture::schema;

#[tokio::test]
async fn a_peer_without_a_certificate_takes_no_place_of_a_client() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let period = Period::days(1);
    let pki = Directory::init(&folder.path().join("pki"), period).expect("CAs");
    let name = PeerName::new("c").expect("a name");
    let made = pki.controller(&name, period, Existing::Refuse);
    let mut files = made.expect("a certificate").files;
    files.ca_certificate = pki.controllers_ca();
    let tls = Tls::load(files).expect("good files");

    let server = Server::new(vec![Database::new(schema())]);
    let options = ListenOptions {
        tls: Some(tls.clone()),
        ..ListenOptions::default()
    };
    let cancel = CancellationToken::new();
    let passive = "pssl:0:127.0.0.1".parse().expect("a listener");
    let listening = server.listen_with(passive, options, cancel.clone()).await;
    let listening = listening.expect("listens");
    let Passive::Ssl { port, .. } = *listening.address() else {
        panic!("it listens elsewhere: {listening:?}");
    };
    let host = "127.0.0.1".to_owned();
    let mut silent = Vec::new();
    for _ in 0..5 {
        let stream = tokio::net::TcpStream::connect((&*host, port)).await;
        silent.push(stream.expect("connected"));
    }
    // The server accepts connections in order, so it has the silent ones once it answers this
    // client.
    let remote = Remote::Ssl { host, port };
    let client = dial(&remote, Some(&tls.to_anyone()), Duration::from_secs(20)).await;
    let mut client = client.expect("a client");
    let request = br#"{"method":"list_dbs","params":[],"id":0}"#;
    client.write_all(request).await.expect("sent");
    client.flush().await.expect("sent");
    let mut answer = [0; 8];
    client.read_exact(&mut answer).await.expect("an answer");
    assert_eq!(server.places.available_permits(), Server::MAX_CLIENTS - 1);
    cancel.cancel();
    listening.join().await;
}
