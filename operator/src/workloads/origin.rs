//! Where the data of a cluster has come from, and whether that is what `spec.restore` asks for.

use super::instance::Instance;
use crate::control::Setbacks;

const NOTHING: &str = "an empty start";
const RETAINED: &str = "the volumes of a former resource";

/// What a resource knows of its cluster at the beginning of a step.
pub struct Facts<'f> {
    pub uid: &'f str,
    pub instances: &'f [Instance],
    /// As the stored status has it.
    pub is_initialized: bool,
    /// What `spec.restore` names.
    pub source: Option<String>,
}

/// Records the origin once. A restore never overwrites data, so a later or skipped one is a setback.
pub fn review(origin: &mut Option<String>, facts: &Facts<'_>, setbacks: &mut Setbacks) {
    if origin.is_none() {
        *origin = find(facts);
    }
    let (Some(origin), Some(source)) = (origin, &facts.source) else { return };
    if origin != source {
        let message = format!(
            "nothing is restored from {source}, because the cluster has its data from {origin}: \
             remove spec.restore to keep that data, or delete the resource and its volumes, \
             and create it again"
        );
        setbacks.add("NotRestored", message);
    }
}

fn find(facts: &Facts<'_>) -> Option<String> {
    if facts.is_initialized {
        return Some(facts.source.clone().unwrap_or(NOTHING.to_owned()));
    }
    let volumes = facts.instances.iter().flat_map(|it| &it.volume);
    let mut fillers = volumes.filter(|it| !it.is_terminating).filter_map(|it| it.initialized_by());
    fillers.any(|uid| uid != facts.uid).then(|| RETAINED.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::Progress;
    use crate::workloads::INITIALIZED_ANNOTATION;
    use crate::workloads::instance::Volume;

    /// Whether a resource with the uid `own` is ready, if the resource `filler` has marked its volume.
    fn is_ready(
        origin: &mut Option<String>,
        filler: &str,
        is_initialized: bool,
        source: Option<&str>,
    ) -> bool {
        let annotations = [(INITIALIZED_ANNOTATION.to_owned(), filler.to_owned())].into();
        let volume = Some(Volume { annotations, ..Volume::default() });
        let instances = &[Instance { volume, ..Instance::default() }];
        let source = source.map(str::to_owned);
        let mut setbacks = Setbacks::default();
        review(origin, &Facts { uid: "own", instances, is_initialized, source }, &mut setbacks);
        setbacks.beside(Progress::done("Ready", "")).is_done()
    }

    #[test]
    fn a_restore_onto_retained_volumes_is_reported_until_it_is_taken_back() {
        let origin = &mut None;
        assert!(!is_ready(origin, "former", false, Some("monday")));
        assert!(!is_ready(origin, "own", true, Some("monday")));
        assert!(is_ready(origin, "former", true, None));
    }

    #[test]
    fn another_source_after_a_restore_is_reported() {
        let origin = &mut None;
        assert!(is_ready(origin, "own", false, Some("monday")));
        assert!(is_ready(origin, "own", true, Some("monday")));
        assert!(!is_ready(origin, "own", true, Some("tuesday")));
    }

    #[test]
    fn a_cluster_that_an_earlier_release_has_restored_stays_ready() {
        assert!(is_ready(&mut None, "true", true, Some("monday")));
    }
}
