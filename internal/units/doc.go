// Package units parses sizes, durations and timestamps as people write them on a command line.
//
// Invalid or ambiguous input is an error that quotes the input and gives an example.
package units
