// Package objectstore tests backups and tiered topics with real processes, real clients and a real S3 server. The tests
// have the build tag integration. `make integration` runs them, and `make restore-tests` repeats the drill.
package objectstore
