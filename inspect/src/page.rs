//! The pages of `weft ui`: the answers of the commands as HTML, with links.
//!
//! A page is complete without its script, which only reloads the content, highlights parts of the
//! map, and handles keys and the theme. Templates escape all markup, and `text` all control
//! characters.
//!
//! Must not: grow with the cluster, or change anything.

mod arcs;
mod details;
mod map;
mod overview;
mod parts;
mod path;
mod picture;
mod reach;

use std::collections::BTreeMap;

use maud::{DOCTYPE, Html, html};

use crate::facts::Facts;
use crate::{Answer, Query};
use parts::headline;

pub use crate::legacy::functions::{Source, picture, render};

/// The files that pages refer to: path, media type and content.
pub const FILES: [(&str, &str, &str); 2] = [
    (
        "/weft.css",
        "text/css; charset=utf-8",
        include_str!("page/weft.css"),
    ),
    (
        "/weft.js",
        "text/javascript; charset=utf-8",
        include_str!("page/weft.js"),
    ),
];

/// The controllers that pages are about.
#[doc(hidden)]
pub trait Controllers {
    /// Returns the merged facts of all replicas, or the reason why there are none.
    fn ask(&self, query: &Query) -> impl Future<Output = Result<Facts, String>>;
}

/// Returns the page at the path and query string of a URL. `None` if there is no such page.
#[doc(hidden)]
pub async fn render_page(
    path: &str,
    parameters: &str,
    source: &impl Controllers,
    now_ms: u64,
) -> Option<String> {
    let parameters = form_urlencoded::parse(parameters.as_bytes())
        .into_owned()
        .collect();
    let request = Request {
        source,
        parameters,
        now_ms,
    };
    // Traces take the most time of the controller, so their pages are reloaded less often.
    let (title, seconds, content) = match path {
        "/" => ("Overview", 2, overview::page(&request).await),
        "/path" => (
            "Path",
            5,
            path::page(&request, request.get("from"), request.get("to")).await,
        ),
        "/map" => ("Map", 3, map::page(&request).await),
        "/reach" => ("Reachability", 60, reach::page(&request).await),
        "/nodes" => ("Nodes", 2, details::nodes(&request).await),
        "/node" => (
            "Node",
            2,
            details::node(&request, request.get("name")).await,
        ),
        "/pods" => ("Pods", 5, details::pods(&request).await),
        "/pod" => ("Pod", 2, details::pod(&request, request.get("name")).await),
        "/find" => ("Search", 5, find(&request).await),
        _ => return None,
    };
    let content = content.map_err(|reason| headline(&Answer::unknown(&reason)));
    Some(frame(title, seconds, &content).into_string())
}

struct Request<'a, S> {
    source: &'a S,
    parameters: BTreeMap<String, String>,
    now_ms: u64,
}

/// The content of a page, or the reason why the controllers gave no facts.
type Content = Result<Html, String>;

impl<S: Controllers> Request<'_, S> {
    /// A parameter of the URL. Empty if it is missing.
    fn get(&self, name: &str) -> &str {
        self.parameters.get(name).map_or("", |value| value.trim())
    }

    async fn ask(&self, query: Query) -> Result<Facts, String> {
        self.source.ask(&query).await
    }

    async fn answer(&self, query: Query) -> Result<(Answer, Facts), String> {
        let snapshot = self.source.ask(&query).await?;
        Ok((snapshot.answer(&query, self.now_ms), snapshot))
    }
}

/// One word is a node, a pod or an address. Two are the ends of a path.
async fn find(request: &Request<'_, impl Controllers>) -> Content {
    let typed = request.get("q").replace("->", " ").replace('→', " ");
    match typed.split_whitespace().collect::<Vec<_>>()[..] {
        [] => overview::page(request).await,
        [from, .., to] => path::page(request, from, to).await,
        [name] => details::named(request, name).await,
    }
}

fn frame(title: &str, seconds: u8, content: &Result<Html, Html>) -> Html {
    let (Ok(main) | Err(main)) = content;
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width";
                title { (title) " · weft" }
                link rel="stylesheet" href="/weft.css";
                script src="/weft.js" {}
            }
            body {
                a.skip href="#content" { "To the content" }
                header {
                    b { "weft" }
                    nav {
                        @for (path, name) in NAVIGATION {
                            a href=(path) aria-current=[(name == title).then_some("page")] { (name) }
                        }
                    }
                    form role="search" action="/find" {
                        input id="find" type="search" name="q" aria-label="Find"
                            placeholder="A pod, node or address; or shop/web-0 → shop/db:5432";
                        kbd { "/" }
                    }
                    span id="live" {}
                    button id="theme" hidden aria-label="Light or dark" { "◐" }
                }
                main id="content" data-seconds=(seconds) data-failed[content.is_err()] { (main) }
            }
        }
    }
}

const NAVIGATION: [(&str, &str); 5] = [
    ("/", "Overview"),
    ("/map", "Map"),
    ("/path", "Path"),
    ("/reach", "Reachability"),
    ("/nodes", "Nodes"),
];
