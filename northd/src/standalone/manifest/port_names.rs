//! Refuses the names of ports that an API server refuses. A number in quotes is such a name: it
//! looks like a port, and matches none.

use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use crate::index::{Resource, is_label};
use crate::standalone::yaml::{Fault, Json};

/// Returns an error for the first invalid name in an object.
pub(super) fn check(json: &Json, object: &Resource) -> Result<(), Fault> {
    for (field, port) in ports_of(object) {
        if let Some(IntOrString::String(name)) = port
            && !is_valid(name)
        {
            return Err(Fault {
                place: json.place_of(&field),
                field,
                message: format!(
                    "\"{name}\" is not a valid name of a port; write a number without quotes, or \
                     a name of at most {LONGEST} lower case letters, digits and '-'"
                ),
            });
        }
    }
    Ok(())
}

/// Returns the fields that have the number or the name of a port, each with its path.
fn ports_of(object: &Resource) -> Vec<(String, Option<&IntOrString>)> {
    let mut fields = Vec::new();
    if let Resource::Service(service) = object {
        let ports = service.spec.iter().flat_map(|it| it.ports.iter().flatten());
        for (at, port) in ports.enumerate() {
            fields.push((
                format!("spec.ports[{at}].targetPort"),
                port.target_port.as_ref(),
            ));
        }
    }
    if let Resource::NetworkPolicy(policy) = object
        && let Some(spec) = &policy.spec
    {
        let ingress = spec
            .ingress
            .iter()
            .flatten()
            .map(|it| ("ingress", &it.ports));
        let egress = spec.egress.iter().flatten().map(|it| ("egress", &it.ports));
        for (rule, (list, ports)) in ingress.enumerate().chain(egress.enumerate()) {
            for (at, port) in ports.iter().flatten().enumerate() {
                fields.push((
                    format!("spec.{list}[{rule}].ports[{at}].port"),
                    port.port.as_ref(),
                ));
            }
        }
    }
    fields
}

/// See RFC 6335, section 5.1. An empty name stands for the default.
fn is_valid(name: &str) -> bool {
    let has_letter = name.contains(|it: char| it.is_ascii_lowercase());
    name.is_empty() || name.len() <= LONGEST && is_label(name) && has_letter && !name.contains("--")
}

const LONGEST: usize = 15;
