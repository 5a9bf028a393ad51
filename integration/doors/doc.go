// Package doors tests that a closed cluster has no open port. It starts the binary in each configuration that the
// manual and the deployment files describe, asks the operating system for its sockets, and tries every protocol on each
// as a stranger. It also closes a running cluster, and upgrades a secured one, under load.
package doors
