//! JSON-RPC 1.0 messages as OVSDB uses them (RFC 7047 §4).
//!
//! Both sides send requests, so one decoder serves client and server. Messages are written straight
//! into the buffer that goes to the socket.

use serde::Serialize;
use serde_json::Value;

use crate::json::{Json, Node, Tape};

/// A message from the other side.
#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// A request, which is answered.
    Request {
        /// Name of the method.
        method: String,
        /// Its parameters.
        params: Vec<Value>,
        /// Identifies the response; never null.
        id: Value,
    },
    /// A notification, which is not answered.
    Notification {
        /// Name of the method.
        method: String,
        /// Its parameters.
        params: Vec<Value>,
    },
    /// The answer to a request.
    Response {
        /// Identifier of the request.
        id: Value,
        /// `result`, or `error` where that is not null.
        result: Result<Value, Value>,
    },
}

/// Error in the text of a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a JSON-RPC message: {0}")]
pub struct MessageError(String);

impl Message {
    /// The text of this message; [`Message::parse`] reads it.
    pub fn to_text(&self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            Message::Request { method, params, id } => write_request(&mut out, method, params, id),
            Message::Notification { method, params } => {
                write_request(&mut out, method, params, &Value::Null)
            }
            Message::Response { id, result } => match result {
                Ok(result) => write_result(&mut out, id, result),
                Err(error) => write_error(&mut out, id, error),
            },
        }
        out
    }

    /// Decodes a text.
    ///
    /// # Errors
    /// If the text is not JSON, or not a message.
    pub fn parse(text: &[u8]) -> Result<Message, MessageError> {
        let values = |all: Vec<Node<'_>>| all.into_iter().map(Json::to_value).collect();
        Ok(match Received::of(&tape_of(text)?)? {
            Received::Request { method, params, id } => Message::Request {
                method: method.to_owned(),
                params: values(params),
                id: id.to_value(),
            },
            Received::Notification { method, params } => Message::Notification {
                method: method.to_owned(),
                params: values(params),
            },
            Received::Response { id, result } => Message::Response {
                id: id.to_value(),
                result: result.map(Json::to_value),
            },
        })
    }
}

/// Like [`Message`], with parts that borrow from its text.
pub(crate) enum Received<'a> {
    Request {
        method: &'a str,
        params: Vec<Node<'a>>,
        id: Node<'a>,
    },
    Notification {
        method: &'a str,
        params: Vec<Node<'a>>,
    },
    Response {
        id: Node<'a>,
        result: Result<Node<'a>, Value>,
    },
}

impl<'a> Received<'a> {
    pub(crate) fn of(tape: &'a Tape<'a>) -> Result<Received<'a>, MessageError> {
        let refuse = |problem: &str| Err(MessageError(problem.to_owned()));
        if tape.root().as_members().is_none() {
            return refuse("not an object");
        }
        let member = |name| tape.root().get(name).unwrap_or(Node::NULL);
        let (id, method) = (member("id"), member("method"));
        if method.is_null() {
            let result = match (member("result"), member("error")) {
                _ if id.is_null() => return refuse("neither method nor id"),
                (result, error) if error.is_null() => Ok(result),
                (result, error) if result.is_null() => Err(error.to_value()),
                _ => return refuse("both result and error"),
            };
            return Ok(Received::Response { id, result });
        }
        let Some(method) = method.as_str() else {
            return refuse("method is not a string");
        };
        let params = match member("params").as_elements() {
            Some(params) => params.collect(),
            None if member("params").is_null() => Vec::new(),
            None => return refuse(&format!("params of {method:?} are not an array")),
        };
        Ok(match id.is_null() {
            true => Received::Notification { method, params },
            false => Received::Request { method, params, id },
        })
    }
}

/// Parses the text of a message for [`Received::of`].
pub(crate) fn tape_of(text: &[u8]) -> Result<Tape<'_>, MessageError> {
    Tape::parse(text).map_err(|error| MessageError(error.to_string()))
}

/// Writes a request, or with a null id a notification.
pub(crate) fn write_request(out: &mut Vec<u8>, method: &str, params: &impl Serialize, id: &Value) {
    write(out, b"{\"method\":", &method);
    write(out, b",\"params\":", params);
    write(out, b",\"id\":", id);
    out.push(b'}');
}

/// Writes an answer.
pub(crate) fn write_result(out: &mut Vec<u8>, id: &Value, result: &impl Serialize) {
    write_result_start(out, id);
    write(out, b"", result);
    out.extend_from_slice(RESULT_END);
}

/// Writes an answer up to its result. [`RESULT_END`] follows the result.
pub(crate) fn write_result_start(out: &mut Vec<u8>, id: &Value) {
    write(out, b"{\"id\":", id);
    out.extend_from_slice(b",\"result\":");
}

/// The end of an answer, after its result.
pub(crate) const RESULT_END: &[u8] = b",\"error\":null}";

/// Writes an answer with an error.
pub(crate) fn write_error(out: &mut Vec<u8>, id: &Value, error: &impl Serialize) {
    write(out, b"{\"id\":", id);
    write(out, b",\"result\":null,\"error\":", error);
    out.push(b'}');
}

/// Appends literal bytes and a value as JSON.
pub(crate) fn write(out: &mut Vec<u8>, before: &[u8], value: &(impl Serialize + ?Sized)) {
    out.extend_from_slice(before);
    serde_json::to_writer(out, value)
        .expect("these values have string keys, and a Vec takes all bytes");
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn messages_read_as_they_are_written() {
        let mut out = Vec::new();
        write_request(&mut out, "echo", &json!(["x"]), &json!(7));
        let request = Message::Request {
            method: "echo".into(),
            params: vec![json!("x")],
            id: json!(7),
        };
        assert_eq!(Message::parse(&out), Ok(request));
        out.clear();
        write_request(&mut out, "update", &json!([]), &Value::Null);
        assert_eq!(
            Message::parse(&out),
            Ok(Message::Notification {
                method: "update".into(),
                params: vec![]
            })
        );
        out.clear();
        write_result(&mut out, &json!("id"), &json!({}));
        assert_eq!(
            Message::parse(&out),
            Ok(Message::Response {
                id: json!("id"),
                result: Ok(json!({}))
            })
        );
        out.clear();
        write_error(&mut out, &json!("id"), &json!("canceled"));
        assert_eq!(
            Message::parse(&out),
            Ok(Message::Response {
                id: json!("id"),
                result: Err(json!("canceled"))
            })
        );
    }

    #[test]
    fn text_that_is_not_a_message_is_refused() {
        for text in [
            "{}",
            "[]",
            "{\"method\":1}",
            "{\"method\":\"x\",\"params\":{},\"id\":1}",
            "{\"id\":1,\"result\":1,\"error\":1}",
            "{\"method\":\"\\ud800\"}",
            "{\"a\"}",
            "",
        ] {
            Message::parse(text.as_bytes()).expect_err(text);
        }
        Message::parse(b"{\"method\":\"\xff\"}").expect_err("bad UTF-8");
    }
}
