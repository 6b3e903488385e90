//! The files of `make release`, used as their readers do. They hold the unoptimised programs that
//! `cargo test --workspace` builds.

use std::{fs, path::Path, process::Command};

use serde_json::Value;

const XTASK: &str = env!("CARGO_BIN_EXE_xtask");
const VERSION: &str = env!("CARGO_PKG_VERSION");

#[test]
fn the_files_of_a_release_work_outside_the_checkout() {
    let programs = Path::new(XTASK).parent().unwrap();
    let is_built = ["weft", "weft-cni"].map(|name| programs.join(name).exists());
    assert_eq!(is_built, [true; 2], "run cargo build first");
    let folder = tempfile::tempdir().unwrap();
    let shell = |script: &str| {
        let mut shell = Command::new("sh");
        shell.args(["-euc", script]).current_dir(&folder);
        shell.env("PROGRAMS", programs).env("V", VERSION);
        let output = shell.output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    shell(r#""$PROGRAMS/xtask" release --programs "$PROGRAMS" --into files --tag v$V"#);

    shell("dpkg-deb --extract files/weft_${V}_$(dpkg --print-architecture).deb root");
    let demo = shell("root/usr/bin/weft demo --nodes 1 --json");
    assert_eq!(serde_json::from_str::<Value>(&demo).unwrap()["ok"], true);
    assert!(shell("root/usr/bin/kubectl-weft --version").contains(VERSION));
    shell(
        "tar -xf files/weft-v*.tar.gz; tar -xf files/weft-cni-v*.tar.gz; cmp weft root/usr/bin/weft",
    );
    let versions = shell(r#"echo '{"cniVersion":"1.0.0"}' | CNI_COMMAND=VERSION ./weft-cni"#);
    assert!(versions.contains("supportedVersions"), "{versions}");
    let notices = shell("cat THIRD-PARTY-NOTICES");
    // A library, the C code that another one bundles, a library of the system, and a file NOTICE.
    for part in [
        "\ntokio 1.",
        "Daan Leijen",
        "GNU LESSER GENERAL",
        "NetGauze",
    ] {
        assert!(notices.contains(part), "the notices lack {part}");
    }
    // A crate of weft, one of tests, and a macro.
    for part in ["weft-compiler", "proptest", "serde_derive"] {
        assert!(!notices.contains(part), "the notices have {part}");
    }
    assert!(shell("cat root/usr/share/doc/weft/copyright").ends_with(&notices));
    shell("tar -xOf files/weft-$V.tgz weft/Chart.yaml | grep -x \"version: $V\"");

    // The workflow adds the files of the other architecture.
    shell(
        "for a in amd64 arm64; do f=files/weft-v$V-linux-$a.tar.gz; [ -e $f ] || echo other >$f; done",
    );
    shell(r#""$PROGRAMS/xtask" release --combine --into files"#);
    let checked = shell("cd files; sha256sum --check SHA256SUMS");
    assert_eq!(checked.lines().count(), 9, "{checked}");
    let krew = fs::read_to_string(folder.path().join("files/krew.yaml")).unwrap();
    let krew: Value = serde_saphyr::from_str(&krew).unwrap();
    for (number, architecture) in ["amd64", "arm64"].into_iter().enumerate() {
        let platform = &krew["spec"]["platforms"][number];
        let [uri, sum, bin] = ["uri", "sha256", "bin"].map(|key| platform[key].as_str().unwrap());
        assert_eq!(platform["selector"]["matchLabels"]["arch"], architecture);
        let (_, file) = uri.rsplit_once('/').unwrap();
        assert!(file.contains(architecture), "{file}");
        shell(&format!(
            "test -x {bin}; echo '{sum}  files/{file}' | sha256sum --check"
        ));
    }
}

#[test]
fn a_tag_of_another_version_is_refused() {
    let output = Command::new(XTASK)
        .args(["release", "--tag=v0.0.0"])
        .output()
        .unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && error.contains("Cargo.toml has version"),
        "{error}"
    );
}
