//! `weft trace`, `status`, `changes`, `pod` and `nodes`: each is a query, and prints its answer.
//!
//! ```text
//!  arguments ─▶ Query ─▶ the controller here | every replica, by kubectl | a database alone ─▶ Facts ─▶ Answer ─▶ stdout
//! ```

pub(crate) mod connections;
mod exam;
mod replicas;
mod source;
pub(crate) mod ui;

use std::ffi::OsString;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use weft_inspect::document::Layout;
use weft_inspect::internal::Facts;
use weft_inspect::query::{self, Form, Name, Packet};
use weft_inspect::{Answer, Exit, Query};
use weft_requests::internal::{Request, RequestError};
use weft_stream::internal::Remotes;

use crate::arguments::DEFAULT_CONNECT;
use crate::arguments::inspect::{Family, Inspect, Relay, Trace};
use crate::arguments::target::Target;
use crate::terminal::{self, Colour, in_one_line};
use crate::{kubectl, network, status};
use replicas::{Replicas, TooOld};

/// How `kubectl weft` was called: kubectl's own `options`, such as `--context`, and the `words` of
/// weft's command. Functions get `None` if the program runs as plain `weft`.
#[derive(Clone, Copy)]
pub(crate) struct Plugin<'a> {
    pub(crate) options: &'a [OsString],
    pub(crate) words: &'a [OsString],
}

/// Runs a command, and returns its exit status.
pub(crate) fn main(command: &Inspect, plugin: Option<Plugin<'_>>) -> Result<ExitCode> {
    let exit = runtime()?.block_on(run(command, plugin))?;
    Ok(ExitCode::from(exit as u8))
}

/// Returns the runtime of a command that only asks and prints. It has one thread.
pub(crate) fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().build()
}

async fn run(command: &Inspect, plugin: Option<Plugin<'_>>) -> Result<Exit> {
    let fine = |()| Exit::Fine;
    let (query, common) = match command {
        Inspect::Status(it) if it.ready || it.common.json && !it.check => {
            return match plugin {
                Some(plugin) => kubectl::forward(plugin.options, plugin.words).map(fine),
                None => status::run(&it.common.target.checked_socket()?, it)
                    .await
                    .map(fine),
            };
        }
        Inspect::Ui(it) => {
            let controllers = source::Source::new(plugin, &it.target)?;
            return ui::run(it.port, controllers).await.map(fine);
        }
        Inspect::Examine(it) => return exam::run(it, plugin).await,
        Inspect::Connections(it) => return connections::run(it, plugin).await,
        Inspect::Relay(it) => return relay(it).await.map(fine),
        Inspect::Status(it) => (Query::Status, &it.common),
        Inspect::Nodes(common) => (Query::Nodes, common),
        Inspect::Changes(it) => (
            Query::Changes(it.limit.into(), it.text.clone().unwrap_or_default()),
            &it.common,
        ),
        Inspect::Pod(it) => (Query::Pod(Name::new(&it.name, &it.namespace)), &it.common),
        Inspect::Trace(it) => (Query::Trace(it.query()), &it.common),
    };
    let request = match command {
        Inspect::Trace(it) => it.request(),
        _ => Ok(None),
    };
    let request = match request {
        Ok(request) => request,
        Err(error) => {
            print_as(&Answer::usage(&format!("--header: {error}.")), common.json)?;
            return Ok(Exit::Usage);
        }
    };
    // `kubectl::forward` runs the whole command in the leader's pod. This is the fallback for
    // another database, and for replicas that are too old to answer queries.
    let mut snapshot = match plugin {
        None => ask_here(&common.target, &query).await,
        Some(plugin) if common.target.names_other_database() => {
            return kubectl::forward(plugin.options, plugin.words).map(fine);
        }
        Some(plugin) => match Replicas::new(plugin.options, &common.target)?
            .ask_once(&query)
            .await
        {
            Err(error) if error.is::<TooOld>() => {
                return kubectl::forward(plugin.options, plugin.words).map(fine);
            }
            snapshot => snapshot,
        },
    };
    if let Ok(snapshot) = &mut snapshot
        && let Ok(source) = source::Source::new(plugin, &common.target)
    {
        exam::probes::complete(&source, &query, snapshot).await;
    }
    if let (Ok(snapshot), Some(request)) = (&mut snapshot, &request) {
        snapshot.evaluate_request(request);
    }
    // Without `--check`, `weft status` fails only if it gets no answer.
    let is_report = matches!(command, Inspect::Status(it) if !it.check);
    let (answer, snapshot) = match snapshot {
        Ok(snapshot) => (snapshot.answer(&query, now_ms()), snapshot),
        Err(error) if is_report => return Err(error),
        Err(error) => (Answer::unknown(&in_one_line(&error)), Facts::default()),
    };
    match command {
        Inspect::Trace(it) if it.svg && answer.exit != Exit::Usage => {
            terminal::write_stdout(&snapshot.picture(&answer))?
        }
        _ => print_as(&answer, common.json)?,
    }
    Ok(if is_report { Exit::Fine } else { answer.exit })
}

/// Asks the controller on this machine. If the database has none, its rows alone answer a trace,
/// and describe a pod.
async fn ask_here(target: &Target, query: &Query) -> Result<Facts> {
    if matches!(query, Query::Trace(_) | Query::Pod(_)) && target.socket_of_database().is_none() {
        return network::answer(&target.database, query).await;
    }
    ask(&target.checked_socket()?, query).await
}

async fn ask(socket: &Path, query: &Query) -> Result<Facts> {
    let reply = weft_replica::ask(socket, &serde_json::to_string(query)?).await;
    Facts::from_reply(&reply.with_context(|| status::no_answer(socket))?)
        .context("the controller's reply")
}

/// `weft __query`: passes queries to the controller on this machine, and prints its replies.
/// `kubectl weft` runs it in each replica.
async fn relay(arguments: &Relay) -> Result<()> {
    let socket = arguments.target.socket();
    let lines = arguments.query.is_none().then(|| std::io::stdin().lines());
    let given = arguments.query.clone().map(Ok).into_iter();
    for query in given.chain(lines.into_iter().flatten()) {
        let reply = weft_replica::ask(&socket, &query?).await;
        terminal::write_stdout(&reply.with_context(|| status::no_answer(&socket))?)?;
    }
    Ok(())
}

/// Prints an answer as JSON, or as text for the terminal.
pub(crate) fn print_as(answer: &Answer, is_json: bool) -> std::io::Result<()> {
    if is_json {
        return terminal::write_stdout(&answer.json());
    }
    let layout = Layout {
        width: terminal::width_of(&std::io::stdout()),
        has_colour: Colour::of_stdout() == Colour::On,
    };
    if answer.exit == Exit::Usage {
        terminal::write_stderr(&answer.text(Layout {
            has_colour: false,
            ..layout
        }));
        return Ok(());
    }
    terminal::write_stdout(&answer.text(layout))
}

impl Target {
    /// Returns whether `--db` differs from its default. `OVN_NB_DB` is the default of the
    /// controller on this machine too.
    fn names_other_database(&self) -> bool {
        let is_named = |text: &str| {
            text.parse::<Remotes>()
                .is_ok_and(|it| it == self.database.db)
        };
        !is_named(DEFAULT_CONNECT) && !std::env::var("OVN_NB_DB").is_ok_and(|it| is_named(&it))
    }

    /// The controller's socket. Fails rather than let the default controller answer for another
    /// database.
    fn checked_socket(&self) -> Result<PathBuf> {
        if !self.names_other_database() {
            return Ok(self.socket());
        }
        let database = &self.database.db;
        self.socket_of_database().with_context(|| {
            format!("no controller was found for --db {database}; start one, or name its --socket")
        })
    }

    fn socket(&self) -> PathBuf {
        // Probes of pods get here, and must not wait for the query socket.
        if let (None, Some(database)) = (&self.socket, self.database.db.socket())
            && status::next_to(database) == Path::new(status::DEFAULT_SOCKET)
        {
            return status::DEFAULT_SOCKET.into();
        }
        self.socket_of_database()
            .unwrap_or_else(|| status::DEFAULT_SOCKET.into())
    }

    /// `--socket`, or the socket of a controller that runs for `--db`.
    fn socket_of_database(&self) -> Option<PathBuf> {
        let is_served = |it: &PathBuf| UnixStream::connect(weft_replica::query_socket(it)).is_ok();
        self.socket.clone().or_else(|| {
            self.database
                .db
                .socket()
                .map(status::next_to)
                .filter(is_served)
        })
    }
}

impl Trace {
    /// Returns the request of `--request`, with its headers.
    fn request(&self) -> Result<Option<Request>, RequestError> {
        let mut request = self.request.clone();
        if let Some(request) = &mut request {
            (self.header.iter()).try_for_each(|it| request.add_header(it))?;
        }
        Ok(request)
    }

    fn query(&self) -> query::Trace {
        let forms = [
            (self.detailed, Form::Detailed),
            (self.summary, Form::Summary),
            (self.minimal, Form::Minimal),
        ];
        let mut forms = Vec::from_iter(forms.iter().filter(|it| it.0 || self.all).map(|it| it.1));
        let last = self.to.as_ref().unwrap_or(&self.from);
        let packet = if last.contains("==") {
            forms.extend((forms.is_empty() && !self.svg).then_some(Form::Detailed));
            Packet::Microflow {
                datapath: self.to.is_some().then(|| self.from.clone()),
                text: last.clone(),
            }
        } else {
            Packet::Between {
                from: Name::new(&self.from, &self.namespace),
                to: Name::new(self.to.as_deref().unwrap_or_default(), &self.namespace),
                probe: self.probe.map(|probe| probe.to_string()),
                is_ipv4: self.family.map(|family| family == Family::Ipv4),
            }
        };
        query::Trace {
            forms,
            states: self.ct.clone(),
            via: self.via.clone(),
            sends: self.send,
            ..packet.into()
        }
    }
}

/// Returns the time in milliseconds since the Unix epoch.
pub(crate) fn now_ms() -> u64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    since.as_millis().try_into().unwrap_or(u64::MAX)
}
