// Package rules tests that every rule holds on every front end of the real binary. It needs only Go, and the build
// tag integration.
//
// Start with table_test.go. The files rules_*_test.go have the checks that its cells name, and driver_*_test.go have
// the clients.
package rules
