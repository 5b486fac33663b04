//! The files of the page. `npm run build` in `web` makes them.

use crate::responses::{Response, TEXT, whole};

/// The path of each file, its type and its bytes.
const FILES: &[(&str, &str, &[u8])] = &[
    ("/", "text/html; charset=utf-8", include_bytes!("../assets/index.html")),
    ("/studio.js", "text/javascript; charset=utf-8", include_bytes!("../assets/studio.js")),
    ("/studio.css", "text/css; charset=utf-8", include_bytes!("../assets/studio.css")),
    ("/icon.svg", "image/svg+xml", include_bytes!("../assets/icon.svg")),
    ("/licenses.txt", TEXT, include_bytes!("../assets/licenses.txt")),
];

pub(crate) fn find(path: &str) -> Option<Response> {
    let (_, content_type, bytes) = FILES.iter().find(|(known, ..)| *known == path)?;
    Some(whole(content_type, *bytes))
}
