//! The JSON in which a replica sends its facts to a command, which may be older or newer.
//!
//! A reply is a [`Snapshot`], which all versions read. Its further key `facts` has the types that a
//! snapshot loses. If that key is missing, or has a variant of a later version, the snapshot's
//! sentences are parsed.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::facts::{Entrance, Facts, Fault, Filtered, Hop, ProblemFact, Trouble};
use crate::legacy::snapshot::Snapshot;

#[derive(Serialize)]
struct Sent {
    #[serde(flatten)]
    snapshot: Snapshot,
    facts: Typed,
}

#[derive(Deserialize)]
struct Received {
    #[serde(default)]
    facts: Value,
}

#[derive(Serialize, Deserialize)]
struct Typed {
    /// Only the nodes with a trouble or a fault.
    nodes: BTreeMap<String, (Option<Trouble>, Vec<Fault>)>,
    problems: Vec<ProblemFact>,
    /// For each path of a trace.
    hops: Vec<Vec<Hop>>,
    entrance: Entrance,
    /// For each path of a trace.
    #[serde(default)]
    http: Vec<Filtered>,
}

impl Facts {
    /// Returns the reply of a replica, as one line.
    ///
    /// # Errors
    /// If a fact has no form in JSON.
    pub fn into_reply(self) -> serde_json::Result<String> {
        let nodes = self.nodes.iter();
        let nodes = nodes.filter(|(_, it)| it.trouble.is_some() || !it.faults.is_empty());
        let nodes = nodes.map(|(name, it)| (name.clone(), (it.trouble.clone(), it.faults.clone())));
        let paths = self.trace.iter().flat_map(|it| &it.paths);
        let entrance = self.trace.as_ref().map(|it| it.entrance.clone());
        let facts = Typed {
            nodes: nodes.collect(),
            problems: self.problems.clone(),
            http: paths.clone().map(|it| it.http.clone()).collect(),
            hops: paths.map(|it| it.hops.clone()).collect(),
            entrance: entrance.unwrap_or_default(),
        };
        let snapshot = self.into_snapshot();
        serde_json::to_string(&Sent { snapshot, facts })
    }

    /// Parses the reply of a replica of any version.
    ///
    /// # Errors
    /// If it is not the JSON of a snapshot.
    pub fn from_reply(line: &str) -> serde_json::Result<Facts> {
        let mut facts = Facts::from_snapshot(serde_json::from_str(line)?);
        let received: Received = serde_json::from_str(line)?;
        let Ok(typed) = Typed::deserialize(received.facts) else {
            return Ok(facts);
        };
        for (name, state) in typed.nodes {
            if let Some(node) = facts.nodes.get_mut(&name) {
                (node.trouble, node.faults) = state;
            }
        }
        facts.problems = typed.problems;
        if let Some(trace) = &mut facts.trace {
            trace.entrance = typed.entrance;
            for (path, hops) in trace.paths.iter_mut().zip(typed.hops) {
                path.hops = hops;
            }
            for (path, http) in trace.paths.iter_mut().zip(typed.http) {
                path.http = http;
            }
        }
        Ok(facts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::{NodeFacts, PathFacts, TraceFacts};

    /// Facts with names that the parser of sentences would take for something else.
    fn misleading() -> Facts {
        let node = NodeFacts {
            trouble: Some(Trouble::SwitchDown),
            faults: vec![Fault::Database("host: is a key".to_owned())],
            ..NodeFacts::default()
        };
        let path = PathFacts {
            hops: vec![Hop::Named("tunnel to hell".to_owned())],
            ..PathFacts::default()
        };
        Facts {
            nodes: [("n1".to_owned(), node)].into(),
            problems: vec![ProblemFact::warning("Node files".to_owned(), String::new())],
            trace: Some(TraceFacts {
                paths: vec![path],
                ..TraceFacts::default()
            }),
            ..Facts::default()
        }
    }

    #[test]
    fn a_reply_keeps_the_types_whatever_its_texts_say() {
        let sent = misleading();
        let received = Facts::from_reply(&sent.clone().into_reply().unwrap()).unwrap();
        assert_eq!(
            (received.nodes, received.problems, received.trace),
            (sent.nodes, sent.problems, sent.trace)
        );
    }

    #[test]
    fn a_reply_of_an_earlier_or_a_later_version_is_read_by_its_sentences() {
        let reply = misleading().into_reply().unwrap();
        for (own, other) in [("\"facts\"", "\"unknown\""), ("switch_down", "on_fire")] {
            let facts = Facts::from_reply(&reply.replace(own, other)).unwrap();
            let sentence = Trouble::SwitchDown.to_string();
            assert_eq!(facts.nodes["n1"].trouble, Some(Trouble::Other(sentence)));
            assert_eq!(facts.nodes["n1"].faults, [Fault::Host("is a key".into())]);
            assert_eq!(facts.failures(), 1);
        }
    }
}
