//! The table of nightly's steps.
//!
//! A step installs what it needs, and takes about an hour at most on two processors without KVM. A
//! step that runs cases has the form `make VERB NAME=VALUE...`, which `make lint` reads.

/// The name of a step, and its command for a shell.
pub(crate) type Step = (&'static str, &'static str);

/// All steps.
#[rustfmt::skip]
pub(crate) const STEPS: &[Step] = &[
    ("crates-alone", "xtask/setup.sh build -- cargo xtask crates-alone"),
    ("old-programs", "xtask/setup.sh build -- cargo xtask old-programs"),
    ("advisories", "xtask/setup.sh build -- cargo xtask advisories"),
    ("release", "make e2e-release"),
    ("cargo-install", "xtask/setup.sh build fabric -- cargo xtask cargo-install"),
    ("fuzz", "make fuzz"),
    ("http-servers", "xtask/setup.sh build servers -- cargo run --locked --package weft-proxy --example real_servers"),
    ("host", "make cases"),
    ("test-in-guest", "make test-kernel WEFT_CASES=basic"),
    ("oldest-kernel", "make e2e-kernel WEFT_CASES=datapath VM=--qemu"),
    ("random", "make e2e-kernel WEFT_CASES=random,preview WEFT_CHANGES=1000 WEFT_SEED=$EPOCHSECONDS"),
    ("robustness", "make e2e-kernel WEFT_CASES=robustness WEFT_SEED=$EPOCHSECONDS"),
    ("soak", "make e2e-kernel WEFT_CASES=soak VM=--minutes=90 WEFT_SEED=$EPOCHSECONDS"),
    ("policy-only", "make e2e-kernel WEFT_CASES=policy-only WEFT_SEED=$EPOCHSECONDS"),
    ("huge", "make e2e-kernel WEFT_CASES=huge"),
    ("slow", "make e2e-kernel WEFT_CASES=slow"),
    ("browser", "make e2e-kernel WEFT_CASES=browser"),
    ("guest", "make e2e-kernel WEFT_CASES=guest"),
    ("neutron", "make e2e-neutron"),
    ("ovn", "make e2e-kernel WEFT_CASES=ovn WEFT_SEED=$EPOCHSECONDS"),
    ("faults", "make e2e-faults"),
    ("migration", "make e2e-migration"),
    ("policy-only-flannel", "make e2e-policy-only CASES=flannel::"),
    ("policy-only-ptp", "make e2e-policy-only CASES=ptp::"),
    ("upgrade", "make e2e-upgrade FROM=c228228"),
    ("upgrade-features", "make e2e-upgrade WEFT_SUITE=upgrade-features"),
    ("crowd", "make e2e WEFT_SUITE=crowd"),
    ("guides", "make e2e WEFT_SUITE=guides"),
    ("conformance-policies", "make conformance CASES='every_node tests_of_network_policies'"),
    ("conformance-network", "make conformance CASES='tests_of_the_network external_addresses'"),
    ("conformance-cluster", "make conformance CASES=policies_of_the_cluster"),
    ("machines-kubeadm", "make e2e-machines CASES=kubeadm::"),
    ("machines-underlay", "make e2e-machines CASES=underlay::"),
    ("machines-managed", "make e2e-machines CASES=managed::"),
    ("machines-upgrade", "make e2e-machines CASES=upgrade::"),
    ("newest", "xtask/setup.sh build debian -- cargo xtask newest"),
];
