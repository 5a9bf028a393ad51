// Package emulate gives unchanged broker processes on loopback the conditions of a real cluster: distance and packet
// loss between the brokers, and syncs of different durations. It needs Linux.
package emulate

import "errors"

// ErrUnavailable means that this machine or this process cannot emulate a condition.
var ErrUnavailable = errors.New("the conditions of a real cluster cannot be emulated here")
