// Package clients tests Balsa with the published releases of common Kafka clients (see docs/ecosystem.md). It is a
// separate module, so that their dependencies stay out of the product's go.mod.
package clients
