//! Builds and starts the programs in `tests/clients`.

use super::{have, run};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

fn clients() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/clients")
}

/// Returns the folder with the built programs. It is kept between test runs.
fn built() -> PathBuf {
    PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("clients")
}

fn build(what: &str) {
    let (script, folder) = (clients().join("build"), built());
    run("sh", &[script.to_str().expect("utf-8 path"), what, folder.to_str().expect("utf-8 path")]).assert_ok(what);
}

/// pip installs into another environment from 22.3 on.
pub fn have_pip() -> bool {
    have("python3", &["-c", "import pip; assert [int(n) for n in pip.__version__.split('.')[:2]] >= [22, 3]"])
}

/// Go refuses a module that needs a newer release.
pub fn have_go() -> bool {
    have("go", &["list", "-C", "tests/clients/go", "-m"])
}

pub fn have_node() -> bool {
    have("npm", &["--version"]) && have("node", &["-e", "assert(parseInt(process.versions.node) >= 18)"])
}

pub fn have_java() -> bool {
    have("javac", &["--release", "17", "-version"]) && have("mvn", &["-version"])
}

/// Returns the command for a Python program, if the module that it needs is installed.
pub fn python(script: &str, module: &str) -> Option<Command> {
    if !have("python3", &["-c", &format!("import {module}")]) {
        return None;
    }
    let mut command = Command::new("python3");
    command.arg(clients().join(script));
    Some(command)
}

/// Returns the command for the Faust application, if pip is installed.
pub fn faust() -> Option<Command> {
    in_environment("faust", "tally.py")
}

/// Returns the command for a Python program whose directory has its own `requirements.txt`, if pip is installed.
pub fn in_environment(directory: &str, script: &str) -> Option<Command> {
    have_pip().then(|| {
        build(directory);
        let mut command = Command::new(built().join(directory).join("bin/python"));
        command.arg(clients().join(directory).join(script));
        command
    })
}

/// Returns the command for a JavaScript program, if npm is installed.
pub fn node(script: &str) -> Option<Command> {
    have_node().then(|| {
        build("node");
        let mut command = Command::new("node");
        command.arg(clients().join("node").join(script)).env("NODE_PATH", built().join("node/node_modules"));
        command
    })
}

/// Returns the command for a Go program, if Go is installed.
pub fn go(program: &str) -> Option<Command> {
    static BUILT: OnceLock<()> = OnceLock::new();
    have_go().then(|| {
        BUILT.get_or_init(|| build("go"));
        Command::new(built().join("go").join(program))
    })
}

/// Returns the command for a Java class from `tests/clients` or Kafka's jars, if a JDK and Maven are installed.
pub fn java(class: &str) -> Option<Command> {
    static CLASSPATH: OnceLock<String> = OnceLock::new();
    if !have_java() {
        return None;
    }
    let classpath = CLASSPATH.get_or_init(|| {
        build("java");
        let jars = std::fs::read_to_string(built().join("classpath")).expect("the build wrote it");
        format!("{}:{}", built().join("classes").display(), jars.trim())
    });
    Some(java_command(class, classpath))
}

/// Like [`java`], with the jars of another release of Kafka and without the programs of `tests/clients`.
pub fn java_of_release(class: &str, release: &str) -> Option<Command> {
    Some(java_command(class, &jars_with("kafka", release)?))
}

/// Like [`java`], for a program of `tests/clients` that runs with another release of Kafka's client.
pub fn java_with_client(class: &str, release: &str) -> Option<Command> {
    java(class)?;
    Some(java_command(class, &format!("{}:{}", built().join("classes").display(), jars_with("client", release)?)))
}

/// Like [`java_with_client`], with Kafka Streams of that release too.
pub fn java_with_streams(class: &str, release: &str) -> Option<Command> {
    java(class)?;
    Some(java_command(class, &format!("{}:{}", built().join("classes").display(), jars_with("streams", release)?)))
}

/// Returns the class path of `pom.xml` after one of its properties is set to this release.
fn jars_with(property: &str, release: &str) -> Option<String> {
    if !have("mvn", &["-version"]) {
        return None;
    }
    let (pom, list) = (clients().join("java/pom.xml"), built().join(format!("classpath-{property}-{release}")));
    let jars = || std::fs::read_to_string(&list).ok().filter(|jars| jars.split(':').all(|jar| Path::new(jar).exists()));
    if jars().is_none() {
        let (release, output) = (format!("-D{property}={release}"), format!("-Dmdep.outputFile={}", list.display()));
        let pom = pom.to_str().expect("utf-8 path");
        let goal = "dependency:build-classpath";
        run("mvn", &["-q", "-B", "-f", pom, goal, "-DincludeScope=runtime", &release, &output]).assert_ok("Maven");
    }
    Some(jars().expect("Maven has fetched the jars"))
}

fn java_command(class: &str, classpath: &str) -> Command {
    let mut command = Command::new("java");
    // These options save memory and start-up time, at the cost of speed.
    command.args(["-Xmx192m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classpath]);
    // Java would warn that the codecs load native code, and that Kafka unmaps files with `Unsafe`.
    command.args(["--enable-native-access=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow"]);
    command.args(["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", class]);
    command
}
