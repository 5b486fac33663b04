//! Any order, repetition and grouping of changes gives the same values, and those of a model.

mod lone;
mod mixed;
mod model;
mod typed;
