package api

import (
	"context"
	"slices"
	"time"
)

// The results of a Check. Only a command skips an item, at its user's request.
const (
	CheckPassed  = "passed"
	CheckFailed  = "failed"
	CheckUnknown = "unknown"
	CheckSkipped = "skipped"
)

// MaxBackupAge is the age up to which the checklist accepts a backup, however seldom backups are scheduled.
const MaxBackupAge = 7 * 24 * time.Hour

// The names of the items in docs/production.md that a program tests.
var (
	// MachineChecks need only a broker's configuration and its machine.
	MachineChecks = []string{
		"addresses", "data-directory", "memory", "open-files", "topic-defaults", "client-security", "acls",
		"cluster-security", "http-security", "certificates", "backup-schedule",
	}
	// BrokerChecks are the items of /v1/checklist.
	BrokerChecks = slices.Concat(MachineChecks, []string{"clock", "monitoring"})
	// ClusterChecks concern all brokers together.
	ClusterChecks = []string{"brokers", "health", "racks", "replicas", "disk-space", "backup", "feature-level"}
)

// Check is the result for one item of the production checklist.
type Check struct {
	Name   string `json:"name"`
	Result string `json:"result"`
	Says   string `json:"says"`             // what was found, or why the result is unknown
	Remedy string `json:"remedy,omitempty"` // set if the item has failed
}

// Passed returns the result of an item that is met. Like Failed and Unknown, it leaves the name to the caller.
func Passed(says string) Check { return Check{Result: CheckPassed, Says: says} }

// Failed returns the result of an item that is not met.
func Failed(says, remedy string) Check { return Check{Result: CheckFailed, Says: says, Remedy: remedy} }

// Unknown returns the result of an item that could not be tested.
func Unknown(why string) Check { return Check{Result: CheckUnknown, Says: why} }

// OrderedChecks names the results, and returns them in the order of the names. A missing result is unknown.
func OrderedChecks(names []string, results map[string]Check) (all []Check) {
	for _, name := range names {
		check, found := results[name]
		if !found {
			check = Unknown("this version of the broker does not test it")
		}
		check.Name = name
		all = append(all, check)
	}
	return all
}

// Checklist returns the broker's results for BrokerChecks.
func (c Client) Checklist(ctx context.Context) (all []Check, err error) {
	err = c.Get(ctx, "/v1/checklist", &all)
	return all, err
}
