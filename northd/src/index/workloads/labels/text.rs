//! Parses a label selector as `kubectl --selector` takes it: `app=web,tier in (a,b),!canary`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1 as meta;

use super::LabelSelector;

impl LabelSelector {
    /// Parses a selector. A key may have the prefix `k8s:`, as in Hubble. `None` if it is invalid.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut is_in_list = false;
        let terms = text.split(|it| {
            is_in_list = it == '(' || is_in_list && it != ')';
            it == ',' && !is_in_list
        });
        let written = meta::LabelSelector {
            match_expressions: Some(terms.map(requirement).collect::<Option<_>>()?),
            match_labels: None,
        };
        Self::read(&written).ok()
    }
}

fn requirement(term: &str) -> Option<meta::LabelSelectorRequirement> {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_./".contains(it);
    let term = term.trim();
    let (is_negated, term) = term
        .strip_prefix('!')
        .map_or((false, term), |it| (true, it));
    let term = term.strip_prefix("k8s:").unwrap_or(term);
    let (key, rest) = term.split_at(term.find(|it| !is_plain(it)).unwrap_or(term.len()));
    let (operator, values) = match (rest.trim_start(), is_negated) {
        ("", true) => ("DoesNotExist", None),
        ("", false) => ("Exists", None),
        (_, true) => return None,
        (rest, false) => OPERATORS.into_iter().find_map(|(word, operator)| {
            let values = rest.strip_prefix(word)?.trim();
            let values = match word.ends_with('=') {
                true => values,
                false => values.strip_prefix('(')?.strip_suffix(')')?,
            };
            Some((
                operator,
                Some(Vec::from_iter(
                    values.split(',').map(|it| it.trim().to_owned()),
                )),
            ))
        })?,
    };
    let is_valid = !key.is_empty() && values.iter().flatten().all(|it| it.chars().all(is_plain));
    is_valid.then(|| meta::LabelSelectorRequirement {
        key: key.to_owned(),
        operator: operator.to_owned(),
        values,
    })
}

const OPERATORS: [(&str, &str); 5] = [
    ("==", "In"),
    ("=", "In"),
    ("!=", "NotIn"),
    ("in", "In"),
    ("notin", "NotIn"),
];

#[cfg(test)]
mod tests {
    use super::super::LabelSet;
    use super::*;

    #[test]
    fn selectors_mean_what_they_mean_to_kubectl() {
        let labels = [("app", "web"), ("tier", "a")].map(|it| (it.0.to_owned(), it.1.to_owned()));
        for (text, expected) in [
            ("app=web", Some(true)),
            ("k8s:app == web, tier in (b, a),!canary", Some(true)),
            ("app,tier!=b", Some(true)),
            ("app=web,tier notin (a,b)", Some(false)),
            ("!app", Some(false)),
            ("", None),
            ("app=web,", None),
            ("app: web", None),
            ("!app=web", None),
            ("tier in (a", None),
        ] {
            let selector = LabelSelector::parse(text);
            let found = selector.map(|it| it.matches(&LabelSet::from(labels.clone())));
            assert_eq!(found, expected, "{text}");
        }
    }
}
