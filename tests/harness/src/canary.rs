//! Searches a program's output for the secrets that a test gave it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::fs;
use std::path::Path;

/// Length of the parts that are searched for, because a message may be truncated. Base64 needs no padding for it.
const PART_BYTES: usize = 9;

/// Secrets in the forms that messages can give them: text, hexadecimal, base64 and a list of bytes.
pub struct Canary {
    forms: Vec<String>,
    leaks: Vec<String>,
}

impl Canary {
    /// Watches for a password, and for the private number of a P-256 key in PKCS8 and PEM.
    pub fn new(password: &str, key: &str) -> Canary {
        let base64 = pem_body(key);
        let der = STANDARD.decode(&base64).unwrap();
        let secrets = [password.as_bytes(), &der[36..68], &base64.as_bytes()[48..90]];
        let forms = secrets.into_iter().flat_map(|secret| secret.windows(PART_BYTES)).flat_map(|part| {
            let list = format!("{part:?}").replace(['[', ']'], "");
            [String::from_utf8_lossy(part).into_owned(), hex(part), STANDARD.encode(part), list]
        });
        Canary { forms: forms.collect(), leaks: Vec::new() }
    }

    /// Records a leak if the output has a part of a secret.
    pub fn search(&mut self, what: &str, output: &str) {
        if let Some(form) = self.forms.iter().find(|form| output.contains(*form)) {
            let line = output.lines().find(|line| line.contains(form)).unwrap_or(output);
            self.leaks.push(format!("{what:.160}: {line:.200}"));
        }
    }

    /// Searches the names and the contents of all files below a path.
    pub fn search_files(&mut self, path: &Path) {
        let name = path.display().to_string();
        self.search("a file name", &name);
        match fs::read_dir(path) {
            Ok(entries) => entries.for_each(|entry| self.search_files(&entry.unwrap().path())),
            Err(_) => self.search(&name, &String::from_utf8_lossy(&fs::read(path).unwrap())),
        }
    }

    #[track_caller]
    pub fn assert_no_leak(self) {
        assert!(self.leaks.is_empty(), "{} outputs have a secret:\n{}", self.leaks.len(), self.leaks.join("\n"));
    }
}

/// Returns the base64 of a PEM block.
pub fn pem_body(block: &str) -> String {
    block.lines().filter(|line| !line.starts_with('-')).collect()
}

/// Returns a PEM key in the forms that variables and templates hold.
pub fn inline_forms(key: &str) -> [String; 6] {
    let der = STANDARD.decode(pem_body(key)).unwrap();
    [key.to_owned(), key.replace('\n', " "), key.replace('\n', "\\n"), pem_body(key), STANDARD.encode(key), hex(&der)]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
