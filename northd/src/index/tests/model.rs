//! Random histories of objects: the rows are always valid, and a restart derives the same ones.

use super::*;

#[derive(Clone, Debug)]
enum Step {
    Namespace {
        namespace: u8,
        kind: u8,
    },
    Pod {
        namespace: u8,
        pod: u8,
        node: u8,
        uid: u8,
        address: Option<u8>,
    },
    DeleteNamespace(u8),
    DeletePod {
        namespace: u8,
        pod: u8,
    },
    Nodes(u8),
    Translate,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        2 => (0..4_u8, 0..5_u8).prop_map(|(namespace, kind)| Step::Namespace { namespace, kind }),
        8 => (0..4_u8, 0..12_u8, 0..3_u8, 0..2_u8, prop::option::weighted(0.1, 2..20_u8)).prop_map(
            |(namespace, pod, node, uid, address)| Step::Pod { namespace, pod, node, uid, address }
        ),
        1 => (0..4_u8).prop_map(Step::DeleteNamespace),
        4 => (0..4_u8, 0..12_u8).prop_map(|(namespace, pod)| Step::DeletePod { namespace, pod }),
        1 => (0..4_u8).prop_map(Step::Nodes),
        4 => Just(Step::Translate),
    ]
}

/// Annotations of a namespace. Their networks do not overlap, so the result does not depend on the
/// order of steps.
fn network(namespace: u8, kind: u8) -> Vec<(&'static str, String)> {
    let subnets = format!("10.{namespace}.0.0/28,fd00:{namespace}::/64");
    match kind {
        0 => vec![],
        1 => vec![(SUBNETS, subnets)],
        2 => vec![(ROUTER, "tenant".into())],
        3 => vec![(ROUTER, "tenant".into()), (SUBNETS, subnets)],
        _ => vec![
            (ROUTER, format!("own{namespace}")),
            (SUBNETS, format!("fd00:{namespace}::/64")),
        ],
    }
}

/// The objects that exist after each step.
#[derive(Default)]
struct Model {
    objects: BTreeMap<ObjectRef, Object>,
    nodes: Vec<String>,
}

impl Model {
    fn step(&mut self, index: &mut Index, step: &Step) {
        let ns = |number: &u8| format!("ns{number}");
        match step {
            Step::Namespace {
                namespace: number,
                kind,
            } => {
                let annotations = network(*number, *kind);
                let annotations: Vec<(&str, &str)> = annotations
                    .iter()
                    .map(|(key, value)| (*key, value.as_str()))
                    .collect();
                self.put(index, namespace(&ns(number), &annotations));
            }
            Step::Pod {
                namespace,
                pod: name,
                node,
                uid,
                address,
            } => {
                let address = address.map(|last| format!("10.{namespace}.0.{last}"));
                let annotations: Vec<(&str, &str)> = address
                    .iter()
                    .map(|address| (ADDRESSES, address.as_str()))
                    .collect();
                let mut pod = bare_pod(
                    &ns(namespace),
                    &format!("p{name}"),
                    &format!("n{node}"),
                    &annotations,
                );
                pod.metadata.uid = Some(format!("{name}-{uid}"));
                self.put(index, pod.into());
            }
            Step::DeleteNamespace(namespace) => {
                self.delete(index, &ObjectRef::namespace(&ns(namespace)))
            }
            Step::DeletePod { namespace, pod } => {
                self.delete(index, &ObjectRef::pod(&ns(namespace), &format!("p{pod}")));
            }
            Step::Nodes(count) => {
                self.nodes = (0..*count).map(|node| format!("n{node}")).collect();
                index.set_nodes(self.nodes.iter().map(String::as_str));
            }
            Step::Translate => {}
        }
    }

    fn put(&mut self, index: &mut Index, object: Object) {
        self.objects.insert(object.reference(), object.clone());
        index.apply(object);
    }

    fn delete(&mut self, index: &mut Index, object: &ObjectRef) {
        self.objects.remove(object);
        index.delete(object);
    }
}

/// Applies changes to a copy of the rows.
fn follow(rows: &mut BTreeMap<Uuid, NbRow>, changes: Vec<RowDelta>) {
    for change in changes {
        let old = match change.new.clone() {
            Some(row) => rows.insert(change.uuid, row),
            None => rows.remove(&change.uuid),
        };
        assert_eq!(
            old, change.old,
            "the old row of a change is the new row of the last one"
        );
    }
}

fn records(index: &Index) -> Vec<Record> {
    let router_port = |namespace: &str| match index
        .rows()
        .get(&RowId::<LogicalRouterPort>::derived(namespace).uuid())
    {
        Some(NbRow::LogicalRouterPort(port)) => Some(port),
        _ => None,
    };
    index
        .rows()
        .values()
        .filter_map(|row| match row {
            NbRow::LogicalSwitchPort(port) => Record::from_rows(
                port,
                router_port(&port.external_ids["namespace"]).map(|port| &**port),
            ),
            _ => None,
        })
        .collect()
}

proptest! {
    #[test]
    fn changes_add_up_to_valid_rows_and_a_restart_changes_none(
        steps in prop::collection::vec(step(), 1..120),
        pod_blocks in prop::sample::select(vec![PodBlocks::OfNode, PodBlocks::OfNamespace]),
    ) {
        let dual = || {
            let features = Features { pod_blocks, ..Features::default() };
            let mut index = Index::with(Config::default(), features, Vec::new()).unwrap();
            index.set_nodes(["n1", "n2", "n3"]);
            index
        };
        let mut index = dual();
        let mut model = Model { nodes: vec!["n1".into(), "n2".into(), "n3".into()], ..Model::default() };
        let mut rows = BTreeMap::new();
        for step in &steps {
            model.step(&mut index, step);
            if matches!(step, Step::Translate) {
                follow(&mut rows, index.translate().changes);
                prop_assert_eq!(&rows, index.rows());
                check_sound(&rows)?;
            }
        }
        follow(&mut rows, index.translate().changes);
        check_sound(&rows)?;

        // After a restart the database still has the rows.
        let mut restarted = dual();
        restarted.set_nodes(model.nodes.iter().map(String::as_str));
        restarted.restore_identities(index.rows().values().filter_map(NbRow::identity));
        restarted.reset(model.objects.values().cloned().collect(), records(&index));
        restarted.translate();
        if index.diagnostics().next().is_none() {
            prop_assert_eq!(restarted.rows(), index.rows());
        }

        // Deleted objects leave no rows.
        for object in model.objects.keys() {
            index.delete(object);
        }
        follow(&mut rows, index.translate().changes);
        prop_assert_eq!(rows, BTreeMap::new());
        prop_assert_eq!(index.diagnostics().count(), 0);
    }
}

/// Checks that references resolve, names are unique, and no two ports on one router have the same
/// address.
fn check_sound(rows: &BTreeMap<Uuid, NbRow>) -> Result<(), TestCaseError> {
    let mut names = BTreeSet::new();
    let mut referenced = BTreeSet::new();
    let mut addresses = BTreeSet::new();
    for row in rows.values() {
        prop_assert!(
            names.insert((row.table(), row.name())),
            "{} {} twice",
            row.table(),
            row.name()
        );
        match row {
            NbRow::LogicalSwitch(switch) => {
                let router = router_of(rows, switch);
                for port in &switch.ports {
                    prop_assert!(referenced.insert(*port));
                    let Some(NbRow::LogicalSwitchPort(port)) = rows.get(port) else {
                        return Err(TestCaseError::fail(format!(
                            "{} has a port without a row",
                            switch.name
                        )));
                    };
                    for address in port
                        .addresses
                        .iter()
                        .flat_map(|list| list.split(' ').skip(1))
                    {
                        prop_assert!(
                            addresses.insert((router.clone(), address)),
                            "{address} twice on {router:?}"
                        );
                    }
                }
            }
            NbRow::LogicalRouter(router) => {
                for port in &router.ports {
                    prop_assert!(referenced.insert(*port));
                    prop_assert!(matches!(rows.get(port), Some(NbRow::LogicalRouterPort(_))));
                }
            }
            NbRow::LogicalRouterPort(port) => prop_assert!(!port.networks.is_empty()),
            _ => {}
        }
    }
    let ports: BTreeSet<Uuid> = rows
        .values()
        .filter(|row| {
            matches!(
                row,
                NbRow::LogicalSwitchPort(_) | NbRow::LogicalRouterPort(_)
            )
        })
        .map(NbRow::uuid)
        .collect();
    prop_assert_eq!(ports, referenced, "every port has exactly one owner");
    Ok(())
}

fn router_of(rows: &BTreeMap<Uuid, NbRow>, switch: &LogicalSwitch) -> Option<String> {
    switch.ports.iter().find_map(|port| match rows.get(port) {
        Some(NbRow::LogicalSwitchPort(port)) => port
            .options
            .get("router-port")
            .and_then(|name| name.split("_to_").next())
            .map(str::to_owned),
        _ => None,
    })
}
