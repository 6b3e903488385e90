//! Load balancers, and the checks of their endpoints.

pub(crate) mod balancer;
pub mod health_check;
