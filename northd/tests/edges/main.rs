//! northd, end to end: a directory of YAML or an API server on one side, a northbound database on
//! the other; and the rows of the examples.

mod kubernetes;
mod quickstart;
mod rows;
mod service;
mod standalone;
mod world;
