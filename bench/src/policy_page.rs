//! Checks that docs/design/network-policy.md shows what northd and the compiler make of its
//! example.

use std::fmt::Write as _;

use weft_compiler::internal::Stage;
use weft_compiler::{Compiler, NodeName};
use weft_northd::index::{Config, Index, NbRow};
use weft_northd::standalone;

use crate::compile::OPTIONS;
use crate::inputs::{self, Nodes};

/// The namespace `shop` on the nodes `n1` and `n2`.
struct Shop {
    index: Index,
    compiler: Compiler,
    nodes: Nodes,
}

impl Shop {
    fn new() -> Shop {
        let mut index = inputs::index(Config::default()).unwrap();
        index.set_nodes(["n1", "n2"]);
        let (mut nodes, mut options) = (Nodes::default(), OPTIONS);
        options.keeps_logical_flows = true;
        let mut compiler = Compiler::new(options);
        for node in ["n1", "n2"] {
            compiler.apply(nodes.add(node).unwrap());
        }
        let mut shop = Shop {
            index,
            compiler,
            nodes,
        };
        shop.apply("{apiVersion: v1, kind: Namespace, metadata: {name: shop}}");
        shop
    }

    fn add_pod(&mut self, name: &str, app: &str, node: &str) {
        let metadata = format!("{{name: {name}, namespace: shop, labels: {{app: {app}}}}}");
        let spec = format!("{{nodeName: {node}, containers: []}}");
        self.apply(&format!(
            "{{apiVersion: v1, kind: Pod, metadata: {metadata}, spec: {spec}}}"
        ));
    }

    fn apply(&mut self, yaml: &str) {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("shop.yaml"), yaml).unwrap();
        let (objects, problems) = standalone::load(directory.path()).unwrap();
        assert!(problems.is_empty(), "{problems:?}");
        for object in objects {
            self.index.apply(object.value);
        }
        let changes = self.index.translate().changes;
        let apply = |input| self.compiler.apply(input);
        self.nodes.convert(changes, apply).unwrap();
        self.compiler.compile();
    }

    /// Returns the OpenFlow flows of a node in one stage, or in all tables.
    fn flows(&self, node: &str, stage: Option<Stage>) -> Vec<String> {
        let state = self.compiler.desired(&NodeName::from(node)).unwrap();
        let flows = state.flows().map(|flow| flow.flow());
        let flows = flows.filter(|flow| stage.is_none_or(|it| it.table().get() == flow.table));
        flows.map(|flow| flow.to_string()).collect()
    }

    /// Returns the rows of policies, all logical flows, and the OpenFlow flows of `n1`.
    fn listing(&self) -> String {
        let mut text = self.compiler.view().lflow_list(None);
        for row in self.index.rows().values() {
            let _ = match row {
                NbRow::PortGroup(it) => {
                    let selector = &it.external_ids[weft_schema::keys::SELECTOR];
                    writeln!(text, "Port_Group {} selector=({selector})", it.name)
                }
                NbRow::Acl(it) => writeln!(
                    text,
                    "ACL {} tier={} priority={} match=({}) action={}",
                    it.direction, it.tier, it.priority, it.match_expression, it.action
                ),
                _ => Ok(()),
            };
        }
        text + &self.flows("n1", None).join("\n")
    }
}

/// Returns the code blocks of a language.
fn blocks<'a>(page: &'a str, language: &'a str) -> impl Iterator<Item = &'a str> {
    page.split("```")
        .filter_map(move |it| it.strip_prefix(language))
}

/// Ignores alignment and line breaks.
fn squeezed(text: &str) -> String {
    text.split_whitespace().collect()
}

#[test]
fn the_page_about_a_network_policy_shows_real_rows_and_flows() {
    let page = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../docs/design/network-policy.md"
    );
    let page = std::fs::read_to_string(page).unwrap();
    let mut shop = Shop::new();
    shop.add_pod("db", "db", "n1");
    shop.add_pod("web-1", "web", "n2");
    shop.add_pod("web-2", "web", "n2");
    shop.apply(blocks(&page, "yaml\n").next().unwrap());

    let listing = shop.listing();
    let real = Vec::from_iter(listing.lines().map(squeezed));
    // An indented line continues the one before it.
    let shown = String::from_iter(blocks(&page, "text\n")).replace("\n ", " ");
    assert!(shown.contains("conjunction("), "no flows found:\n{listing}");
    for line in shown.lines().filter(|line| !line.is_empty()) {
        assert!(
            real.contains(&squeezed(line)),
            "{listing}\nhas no line\n{line}"
        );
    }

    let acls = |shop: &Shop, node| shop.flows(node, Some(Stage::LsOutAcl));
    assert_eq!(acls(&shop, "n2"), [""; 0]);
    let before = acls(&shop, "n1");
    shop.add_pod("web-3", "web", "n2");
    assert_eq!(acls(&shop, "n1"), before);
    shop.add_pod("db-2", "db", "n1");
    assert_eq!(acls(&shop, "n1").len(), before.len() + 3);
}
