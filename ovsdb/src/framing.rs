//! Cuts a byte stream into JSON texts.
//!
//! OVSDB sends JSON objects one after the other without a separator or a length (RFC 7047 §4). The
//! framer finds the end of an object by following brackets and strings as bytes arrive, and scans
//! each byte once.
//!
//! Size, nesting and number of elements are bounded while scanning, before anything is parsed or
//! allocated for them. For a server that may be hostile, [`Framer::for_rows`] also bounds the
//! memory that the parsed message takes.

/// Bounds of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Most bytes of its text.
    pub bytes: usize,
    /// Most levels of nested objects and arrays.
    pub depth: usize,
    /// Most elements of all objects and arrays. Bounds the memory that parsing takes: an element of
    /// a few bytes of text can need a hundred bytes.
    pub elements: usize,
}

/// Error after which no further message can be found in the stream.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FramingError {
    /// A message that is not an object.
    #[error("a message starts with byte {0:#04x} where \"{{\" is expected")]
    NoObject(u8),
    /// A message with more than [`Limits::bytes`].
    #[error("a message has more than {0} bytes")]
    TooLong(usize),
    /// A message that nests deeper than [`Limits::depth`].
    #[error("a message nests deeper than {0}")]
    TooDeep(usize),
    /// A message with more than [`Limits::elements`].
    #[error("a message has more than {0} elements")]
    TooMany(usize),
}

/// Takes bytes, returns JSON texts.
#[derive(Debug)]
pub struct Framer {
    limits: Limits,
    /// Elements that an array and an object count as, apart from their contents.
    weights: Weights,
    buffer: Vec<u8>,
    /// Bytes of the buffer already scanned; the message under way starts at 0.
    scanned: usize,
    depth: usize,
    elements: usize,
    in_string: bool,
    is_escaped: bool,
}

#[derive(Clone, Copy, Debug)]
struct Weights {
    array: usize,
    object: usize,
}

impl Limits {
    /// Limits of a server, for messages from its clients.
    pub const REQUESTS: Limits = Limits {
        bytes: 32 << 20,
        depth: 64,
        elements: 2_000_000,
    };
    /// Limits of a client, for messages from the server: one may hold a whole database.
    pub const REPLIES: Limits = Limits {
        bytes: 256 << 20,
        depth: 64,
        elements: 20_000_000,
    };
}

impl Framer {
    /// A framer at the start of a stream.
    pub fn new(limits: Limits) -> Framer {
        Framer {
            limits,
            weights: Weights {
                array: 1,
                object: 1,
            },
            buffer: Vec::new(),
            scanned: 0,
            depth: 0,
            elements: 0,
            in_string: false,
            is_escaped: false,
        }
    }

    /// A framer for messages with at most `bytes_max` bytes of rows. Their text may take twice as
    /// much, and the parsed message 16 times as much.
    ///
    /// Here an element stands for 64 bytes of memory. An object with one key takes ten times as
    /// much in a `serde_json::Value`. Schemas and errors are converted to such values.
    pub(crate) fn for_rows(bytes_max: usize) -> Framer {
        const ELEMENT: usize = 64;
        let bytes_max = bytes_max.max(ROWS_MIN);
        let limits = Limits {
            bytes: bytes_max.saturating_mul(2).min(Limits::REPLIES.bytes),
            depth: Limits::REPLIES.depth,
            elements: bytes_max.saturating_mul(16) / ELEMENT,
        };
        Framer {
            weights: Weights {
                array: 2,
                object: 10,
            },
            ..Framer::new(limits)
        }
    }

    /// True if a message has begun and not ended.
    pub(crate) fn is_within_message(&self) -> bool {
        self.depth > 0
    }

    /// Appends bytes from the stream.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The next whole text, or `None` until more bytes are pushed.
    ///
    /// # Errors
    /// If the text cannot be a message, or is larger than the limits allow. The stream cannot be
    /// read any further.
    pub fn next_text(&mut self) -> Result<Option<Vec<u8>>, FramingError> {
        if self.depth == 0 {
            let blank = self
                .buffer
                .iter()
                .take_while(|byte| byte.is_ascii_whitespace())
                .count();
            self.buffer.drain(..blank);
            self.scanned = 0;
        }
        let mut scanned = self.scanned;
        loop {
            // Most bytes are inside strings.
            if self.in_string && !self.is_escaped {
                let rest = self.buffer.get(scanned..).unwrap_or_default();
                let plain = rest.iter().position(|it| matches!(it, b'"' | b'\\'));
                scanned = scanned.saturating_add(plain.unwrap_or(rest.len()));
            }
            let Some(byte) = self.buffer.get(scanned) else {
                break;
            };
            scanned = scanned.saturating_add(1);
            if self.in_string {
                match byte {
                    _ if self.is_escaped => self.is_escaped = false,
                    b'\\' => self.is_escaped = true,
                    b'"' => self.in_string = false,
                    _ => {}
                }
                continue;
            }
            match byte {
                b'{' => {
                    self.depth = self.depth.saturating_add(1);
                    self.elements = self.elements.saturating_add(self.weights.object);
                }
                b'[' => {
                    self.depth = self.depth.saturating_add(1);
                    self.elements = self.elements.saturating_add(self.weights.array);
                }
                b'}' | b']' => self.depth = self.depth.saturating_sub(1),
                b'"' => self.in_string = true,
                b',' => self.elements = self.elements.saturating_add(1),
                _ => {}
            }
            if scanned == 1 && *byte != b'{' {
                return Err(FramingError::NoObject(*byte));
            }
            if self.depth > self.limits.depth {
                return Err(FramingError::TooDeep(self.limits.depth));
            }
            if self.elements > self.limits.elements {
                return Err(FramingError::TooMany(self.limits.elements));
            }
            if self.depth == 0 {
                if scanned > self.limits.bytes {
                    return Err(FramingError::TooLong(self.limits.bytes));
                }
                let rest = self.buffer.split_off(scanned);
                self.scanned = 0;
                self.elements = 0;
                return Ok(Some(std::mem::replace(&mut self.buffer, rest)));
            }
        }
        self.scanned = scanned;
        if self.buffer.len() > self.limits.bytes {
            return Err(FramingError::TooLong(self.limits.bytes));
        }
        Ok(None)
    }
}

/// Smallest `bytes_max` of [`Framer::for_rows`], so that every schema fits.
const ROWS_MIN: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_framer_for_rows_refuses_text_that_takes_much_more_memory_than_rows_do() {
        let row = r#"{"4b90b45b-4afd-57c6-b225-c837c292c9e2":{"initial":{"name":"port-1234","type":"","ofport":7,"mtu":1500,"external_ids":["map",[["iface-id","namespace_pod-1234"],["iface-id-ver","4b90b45b-4afd-57c6-b225-c837c292c9e2"],["weft-mac","0a:58:0a:00:00:05"]]]}}}"#;
        for (element, is_accepted) in [(row, true), (r#"{"":0}"#, false), ("[0]", false)] {
            let mut framer = Framer::for_rows(ROWS_MIN);
            let count = ROWS_MIN / element.len();
            let text = format!("{{\"a\":[{}0]}}", format!("{element},").repeat(count));
            framer.push(text.as_bytes());
            let framed = framer.next_text().map(|text| text.is_some());
            assert_eq!(framed.ok(), is_accepted.then_some(true), "{element}");
        }
    }

    #[test]
    fn a_framer_for_16_mib_of_rows_accepts_20_000_ports_with_all_their_columns() {
        let uuid = "4b90b45b-4afd-57c6-b225-c837c292c9e2";
        let map = |pairs| serde_json::json!(["map", vec![["key", "value"]; pairs]]);
        let none = serde_json::json!(["set", []]);
        let interface = serde_json::json!({
            "name": "a", "type": "", "options": map(0), "ofport": 7, "ofport_request": none,
            "mtu": 1400, "bfd": map(0), "bfd_status": map(0), "status": map(3), "link_state": "up",
            "external_ids": map(12),
        });
        let reference = ["uuid", uuid];
        let port =
            serde_json::json!({"name": "a", "interfaces": reference, "external_ids": map(0)});
        let pod = format!(r#""a":{{"new":{interface}}},"b":{{"new":{port}}},"c":{reference:?},"#);
        let mut framer = Framer::for_rows(16 << 20);
        framer.push(format!(r#"{{{}"d":0}}"#, pod.repeat(20_000)).as_bytes());
        assert_eq!(framer.next_text().map(|text| text.is_some()), Ok(true));
    }

    fn cut(pieces: &[&[u8]]) -> (Vec<String>, Option<FramingError>) {
        let mut framer = Framer::new(Limits {
            bytes: 200,
            depth: 4,
            elements: 20,
        });
        let mut texts = Vec::new();
        for piece in pieces {
            framer.push(piece);
            loop {
                match framer.next_text() {
                    Ok(Some(text)) => texts.push(String::from_utf8_lossy(&text).into_owned()),
                    Ok(None) => break,
                    Err(error) => return (texts, Some(error)),
                }
            }
        }
        (texts, None)
    }

    #[test]
    fn texts_are_found_wherever_the_stream_is_cut() {
        let texts = [r#"{}"#, r#"{"a":"}\"{\\"}"#, r#"{"b":[1,{"c":"]"}]}"#];
        let stream = format!("{} {}\n{}  ", texts[0], texts[1], texts[2]);
        assert_eq!(
            cut(&[stream.as_bytes()]),
            (texts.map(str::to_owned).to_vec(), None)
        );
        let bytes: Vec<&[u8]> = stream.as_bytes().chunks(1).collect();
        assert_eq!(cut(&bytes), (texts.map(str::to_owned).to_vec(), None));
        for at in 0..stream.len() {
            let (a, b) = stream.as_bytes().split_at(at);
            assert_eq!(cut(&[a, b]).0, texts, "cut at {at}");
        }
    }

    #[test]
    fn a_text_beyond_a_limit_or_without_an_object_is_refused() {
        let long = format!("{{\"a\":\"{}", "x".repeat(300));
        let many = format!("{{\"a\":[{}", "1,".repeat(30));
        let cases: [(&str, FramingError); 6] = [
            (&long, FramingError::TooLong(200)),
            (&format!("{long}\"}}"), FramingError::TooLong(200)),
            (r#"{"a":[[[[1]]]]}"#, FramingError::TooDeep(4)),
            (&many, FramingError::TooMany(20)),
            ("[1]", FramingError::NoObject(b'[')),
            ("{}x", FramingError::NoObject(b'x')),
        ];
        for (input, error) in cases {
            assert_eq!(cut(&[input.as_bytes()]).1, Some(error), "{input}");
        }
    }
}
