//! HTTP rules of a policy that does not isolate.

use super::*;

#[test]
fn all_requests_pass_for_the_pods_that_no_policy_isolates() {
    let rule = to("80", "{method: GET}");
    let spec = format!("enableDefaultDeny: {{ingress: false}}, ingress: [{{{rule}}}]");
    let mut index = cluster(&spec);
    let selector = "shop: <all>, unless isolated in ingress";
    let open = format!("1002 drop outport == @<{selector}> && tcp.dst == 80");
    assert_eq!(rules(&index), [&open, "904 drop tcp.dst == 80"]);
    let open = detours(&index).into_iter().find(|it| it.priority == 1002);
    let open = ticket(open.unwrap());
    let document = document(&mut index);
    assert!(document.rules[&document.tickets[&open][0]][0].allows_all());
    let policy = |metadata: &str, app: &str, direction: &str| {
        format!(
            "{{kind: NetworkPolicy, metadata: {{name: np{metadata}}}, spec: {{podSelector: {{matchLabels: {{app: {app}}}}}, policyTypes: [{direction}]}}}}"
        )
    };
    let staged = ", annotations: {weft.dev/staged: 'true'}";
    for (text, count) in [
        (policy("", "web", "Ingress"), 0),
        (policy("", "web", "Egress"), 1),
        (policy("", "web", "Ingress"), 0),
        (policy(staged, "web", "Ingress"), 1),
        (named("shop", "other", "ingress: [{}]"), 0),
        (named("shop", "other", "egress: [{}]"), 1),
        (policy("", "db", "Ingress"), 1),
    ] {
        apply(&mut index, &text);
        assert_eq!(members(&index, selector).len(), count, "{text}");
    }
    index.apply(pod("shop", "web", "db", 8080));
    index.translate();
    assert_eq!(members(&index, selector), [""; 0]);
    // The pod leaves the selector just before its last user goes.
    index.apply(pod("shop", "web", "web", 8080));
    index.delete(&ObjectRef::new("NetworkPolicy", "shop", "np"));
    index.translate();
    assert_eq!(members(&index, selector), ["shop_web"]);
    assert_eq!(messages(&index), [""; 0]);
}
