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
        let mut root: Value = serde_json::from_slice(text).map_err(MessageError::of)?;
        let kind = Kind::of(&root)?;
        let mut take = |name| root.get_mut(name).map(Value::take).unwrap_or_default();
        let (id, method) = (take("id"), take("method"));
        let method = method.as_str().unwrap_or_default().to_owned();
        let params = match take("params") {
            Value::Array(params) => params,
            _ => Vec::new(),
        };
        Ok(match kind {
            Kind::Request => Message::Request { method, params, id },
            Kind::Notification => Message::Notification { method, params },
            Kind::Result => Message::Response {
                id,
                result: Ok(take("result")),
            },
            Kind::Error => Message::Response {
                id,
                result: Err(take("error")),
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
        let kind = Kind::of(tape.root())?;
        let member = |name| tape.root().get(name).unwrap_or(Node::NULL);
        let (id, method) = (member("id"), member("method").as_str().unwrap_or_default());
        let params = Vec::from_iter(member("params").as_elements().into_iter().flatten());
        Ok(match kind {
            Kind::Request => Received::Request { method, params, id },
            Kind::Notification => Received::Notification { method, params },
            Kind::Result => Received::Response {
                id,
                result: Ok(member("result")),
            },
            Kind::Error => Received::Response {
                id,
                result: Err(member("error").to_value()),
            },
        })
    }
}

/// What a valid message is.
enum Kind {
    Request,
    Notification,
    Result,
    Error,
}

impl Kind {
    /// Checks the members of a message. One that is null counts as absent.
    fn of<'a>(root: impl Json<'a>) -> Result<Kind, MessageError> {
        let refuse = |problem: &str| Err(MessageError::of(problem));
        if root.as_members().is_none() {
            return refuse("not an object");
        }
        let member = |name| root.get(name).filter(|it| !it.is_null());
        let has = |name| member(name).is_some();
        let Some(method) = member("method") else {
            return match (has("id"), has("result"), has("error")) {
                (false, ..) => refuse("neither method nor id"),
                (true, _, false) => Ok(Kind::Result),
                (true, false, true) => Ok(Kind::Error),
                (true, true, true) => refuse("both result and error"),
            };
        };
        let Some(method) = method.as_str() else {
            return refuse("method is not a string");
        };
        if member("params").is_some_and(|it| it.as_elements().is_none()) {
            return refuse(&format!("params of {method:?} are not an array"));
        }
        Ok(match has("id") {
            true => Kind::Request,
            false => Kind::Notification,
        })
    }
}

impl MessageError {
    fn of(problem: impl ToString) -> MessageError {
        MessageError(problem.to_string())
    }
}

/// Parses the text of a message for [`Received::of`].
pub(crate) fn tape_of(text: &[u8]) -> Result<Tape<'_>, MessageError> {
    Tape::parse(text).map_err(MessageError::of)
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
