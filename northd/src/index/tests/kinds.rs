//! The table of kinds, from a file to the index.

use std::path::Path;

use weft_schema::internal::kinds::{Kind, Scope};

use crate::index::{Config, Index};
use crate::standalone::Manifests;

#[test]
fn the_index_keeps_and_deletes_an_object_of_every_enforced_kind() {
    for kind in Kind::enforced() {
        let text = format!(
            "{{kind: {}, metadata: {{name: one, labels: {{{SERVICE}: one}}}}, spec: {{}}}}",
            kind.name
        );
        let mut manifests = Manifests::default();
        manifests.update(&[(Path::new("a.yaml").into(), Some(Ok(text)))].into());
        let (mut inputs, problems) = manifests.inputs();
        assert_eq!(problems, []);
        let input = inputs.pop().expect(kind.name).value;
        let reference = input.reference();
        assert_eq!(reference.kind, kind.name);
        assert_eq!(reference.namespace.is_empty(), kind.scope == Scope::Cluster);

        let mut index = Index::new(Config::default()).unwrap();
        index.apply_resource(input);
        index.translate();
        assert_eq!(index.references(), std::slice::from_ref(&reference));
        index.delete(&reference);
        index.translate();
        assert_eq!(index.references(), []);
    }
}

/// The index ignores an EndpointSlice without this label.
const SERVICE: &str = "kubernetes.io/service-name";
