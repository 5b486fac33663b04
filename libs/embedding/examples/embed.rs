//! Embeds a JSON list of texts from standard input, and prints the vectors and the seconds as JSON.
//!
//! ```sh
//! echo '["a text"]' | cargo run --release -p ferrokit-embedding --features local --example embed -- mini=local:DIRECTORY
//! ```

use std::error::Error;
use std::time::Instant;

use ferrokit_embedding::Declaration;

#[expect(clippy::disallowed_methods, reason = "it measures real time")]
fn main() -> Result<(), Box<dyn Error>> {
    let declaration: Declaration = std::env::args().nth(1).unwrap_or_default().parse()?;
    let model = declaration.open()?;
    let texts: Vec<String> = serde_json::from_reader(std::io::stdin().lock())?;
    let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
    let began = Instant::now();
    let mut vectors = Vec::new();
    for batch in texts.chunks(declaration.limits.batch_texts) {
        vectors.extend(model.embed(batch)?);
    }
    let seconds = began.elapsed().as_secs_f64();
    println!("{}", serde_json::json!({ "seconds": seconds, "vectors": vectors }));
    Ok(())
}
