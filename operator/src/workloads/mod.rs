//! The pods, volumes, services and jobs of which both kinds of cluster consist.

pub mod instance;
pub mod jobs;
pub mod lifecycle;
pub mod origin;
pub mod pod;
pub mod services;
pub mod template;

/// Names the instance of a volume, StatefulSet or pod.
const INSTANCE_LABEL: &str = "ferrokit.github.io/instance";
/// Names the instance's group, such as its shard.
const GROUP_LABEL: &str = "ferrokit.github.io/group";
/// Tells whether a pod is behind the service for clients. The pods of jobs lack it.
const SERVING_LABEL: &str = "ferrokit.github.io/serves-clients";
/// The fingerprint of all that a pod takes only at its start.
const REVISION_ANNOTATION: &str = "ferrokit.github.io/revision";
/// The image as the spec spells it. A webhook may have rewritten that of the container.
const IMAGE_ANNOTATION: &str = "ferrokit.github.io/image";
/// On a volume: its instance is being removed. That is never taken back.
const LEAVING_ANNOTATION: &str = "ferrokit.github.io/leaving";
/// On a volume: the uid of the resource under which it first had data. This outlives the status of a deleted resource.
const INITIALIZED_ANNOTATION: &str = "ferrokit.github.io/initialized";
