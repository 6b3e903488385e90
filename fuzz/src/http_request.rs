//! HTTP: a request's normal form is stable and has no dot segment, and rules survive a round trip.

use weft_requests::internal::{
    Field, Refusal, Report, Requests, Rules, Table, chunk_size, normalise,
};

/// Reads the bytes as the line before a chunk, a report, a document of rules, and a request.
pub fn check(data: &[u8]) {
    let _ = chunk_size(data);
    if let Some(report) = Report::decode(data) {
        let mut requests = Requests::default();
        (report.counts.iter()).for_each(|it| requests.add(&it.line.borrowed(), true));
        assert_eq!(requests.len(), requests.lines().len());
        for line in requests.lines() {
            let text = line.method + &line.host + &line.path;
            assert!(text.bytes().all(|it| it.is_ascii_graphic() && it != b'?'));
        }
    }
    let Ok(text) = str::from_utf8(data) else {
        return;
    };
    if let Ok(rules) = Rules::from_json(text) {
        assert_eq!(Rules::from_json(&rules.to_json()).as_ref(), Ok(&rules));
        let _ = Table::compile(&rules, &Table::default());
    }
    let mut lines = text.lines();
    let Some((method, target)) = lines.next().and_then(|line| line.split_once(' ')) else {
        return;
    };
    let fields = Vec::from_iter(lines.filter_map(|line| {
        let (name, value) = line.split_once(':')?;
        let value = value.trim_ascii().as_bytes();
        Some(Field { name, value })
    }));
    let (target, fields) = match normalise(method, target, fields.clone()) {
        Ok(normal) => (normal.target.into_owned(), normal.fields),
        Err(Refusal::Redirect(target)) => (target, fields),
        Err(Refusal::Status(..)) => return,
    };
    let again = normalise(method, &target, fields).expect("a normal form is valid");
    assert_eq!(again.target, target);
    let path = target.split('?').next().unwrap_or_default();
    assert!(!path.contains("//"), "{target}");
    let path = format!("{}/", path.to_ascii_lowercase());
    for part in ["/./", "/../", "/..;", "\\", "%2e", "%2f", "%5c"] {
        assert!(!path.contains(part), "{target} has {part}");
    }
}

/// Requests, a line before a chunk, a report, and a document.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "GET /a/%62\\c//./d/../%2e%2E/e;f%20?q=%2F\nHost: api:80\nConnection: close, a\nA: 1",
        "POST http://[fd00::1]:80/a%2Fb\nHost: api\nContent-Length: 5",
        "PUT /\nHost: api\nTransfer-Encoding: chunked",
        "GET /chat\nHost: api\nConnection: Upgrade\nUpgrade: websocket",
        "1f; name=value",
        r#"{"number":1,"is_egress":true,"uncounted":0,"counts":[{"client":"10.0.0.1","server":"10.0.0.2:80","line":{"path":"/a/{any}/7","method":"GET","host":"api","status":200,"count":2}}]}"#,
        r#"{"format":1,"rules":{"a":[{"path":"/([a-c]|\\d){2}","headers":[{"name":"A"}]}]},"tickets":{"7":["a"]}}"#,
    ];
    seeds.map(|seed| seed.as_bytes().to_vec()).into()
}
