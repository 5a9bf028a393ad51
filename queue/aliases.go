package queue

import "github.com/balsa-broker/balsa/api"

// Temporary names for package cli, until it uses package api.
type (
	Redriven = api.RedriveResult
	Event    = api.TraceEvent
)
