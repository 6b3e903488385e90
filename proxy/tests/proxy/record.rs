//! The reports of requests. The test acts as the controller.

use std::net::SocketAddr;

use tokio::net::UdpSocket;
use weft_proxy::internal::{Collector, Limits};
use weft_requests::internal::Report;

use crate::rig::{DENIED, OK, Rig, SOON, TICKET, patient, within};

pub(crate) struct Controller(UdpSocket);

impl Controller {
    /// Starts a proxy that reports to the result.
    pub(crate) async fn with_proxy() -> (Self, Rig) {
        let own = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        socket.connect(own.local_addr().unwrap()).await.unwrap();
        let collector = Collector {
            socket,
            is_egress: false,
        };
        let limits = Limits {
            grace: SOON,
            ..patient()
        };
        let rig = Rig::reporting(limits, Some(TICKET), Some(collector)).await;
        (Self(own), rig)
    }

    async fn receive(&self) -> (Report, SocketAddr) {
        let mut buffer = [0; 2000];
        let (length, from) = within(self.0.recv_from(&mut buffer)).await.unwrap();
        (Report::decode(&buffer[..length]).unwrap(), from)
    }

    /// Confirms reports until they have `count` requests. Returns a text for each request.
    pub(crate) async fn requests(&self, count: usize) -> Vec<String> {
        let (mut texts, mut last) = (Vec::new(), None);
        while texts.len() < count {
            let (report, from) = self.receive().await;
            self.0.send_to(&report.receipt(), from).await.unwrap();
            if last.replace(report.number) == Some(report.number) {
                continue;
            }
            for line in report.counts.iter().map(|it| &it.line) {
                let denied = if line.is_denied { " denied" } else { "" };
                texts.extend((0..line.count).map(|index| {
                    let query = if index < line.with_query { "?" } else { "" };
                    let (method, host, path) = (&line.method, &line.host, &line.path);
                    format!("{method} {host}{path}{query} {}{denied}", line.status)
                }));
            }
        }
        texts.sort();
        texts
    }
}

#[tokio::test]
async fn a_report_is_repeated_until_it_is_confirmed_and_the_last_one_precedes_the_end() {
    let (controller, rig) = Controller::with_proxy().await;
    let (mut client, mut server) = rig.connect().await;
    let request = "GET /public/7?token=secret HTTP/1.1|Host: api|Cookie: secret||";
    client.pass(&mut server, request).await;
    server.pass(&mut client, OK).await;
    let (first, _) = controller.receive().await;
    assert!(
        !String::from_utf8(first.encode())
            .unwrap()
            .contains("secret")
    );
    assert_eq!(first.counts[0].server, rig.server.local_addr().unwrap());

    client.send("PUT /a/../admin HTTP/1.1|Host: api||").await;
    client.expect(DENIED).await;
    assert_eq!(controller.receive().await.0, first);
    drop((client, server));
    rig.stop.cancel();
    let expected = ["GET api/public/{number}? 200", "PUT api/admin 403 denied"];
    assert_eq!(controller.requests(2).await, expected);
    within(rig.task).await.unwrap();
}
