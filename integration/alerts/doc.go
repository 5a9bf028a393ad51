// Package alerts tests the rules in deploy/prometheus/alerts.yml. It causes each rule's fault in a real cluster, feeds
// the output of /metrics to Prometheus's own engine, and waits until the alert fires. It is a separate module, so that
// Prometheus's dependencies stay out of the product's go.mod.
package alerts
