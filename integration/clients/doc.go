// Package clients proves that Balsa serves the Kafka clients people use, each from its own published package: it is a
// module of its own so that what they need stays out of the product's. See docs/ecosystem.md.
package clients
