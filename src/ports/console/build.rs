//! The console embeds two directories, and cargo would not notice a new file in them.

fn main() {
    println!("cargo:rerun-if-changed=assets");
    println!("cargo:rerun-if-changed=templates");
}
