package api

import (
	"context"
	"net/url"
	"strconv"
	"time"
)

// UsagePath is the route that reports the use of virtual hosts.
const UsagePath = "/v1/usage"

// UsageQuery selects a usage report. Use is recorded by UTC day, so the period is extended to whole days.
type UsageQuery struct {
	VHost string    // empty for all that the user may describe
	Since time.Time // zero for the beginning of the records
	Until time.Time // exclusive; zero for now
	Daily bool      // also list each day
}

// Usage returns a usage report for the whole cluster.
func (c Client) Usage(ctx context.Context, q UsageQuery) (report Usage, err error) {
	query := url.Values{}
	if q.VHost != "" {
		query.Set("vhost", q.VHost)
	}
	for name, at := range map[string]time.Time{"since": q.Since, "until": q.Until} {
		if !at.IsZero() {
			query.Set(name, at.UTC().Format(time.RFC3339))
		}
	}
	if q.Daily {
		query.Set("daily", "true")
	}
	err = c.Get(ctx, UsagePath+"?"+query.Encode(), &report)
	return report, err
}

// LimitCheckPath is the route for the dry run of a change in /api/vhost-limits.
const LimitCheckPath = UsagePath + "/limit-check"

// CheckLimit returns the error with which a limit of a virtual host would be refused. A nil value removes the limit.
func (c Client) CheckLimit(ctx context.Context, vhost, name string, value *int64) error {
	query := url.Values{"vhost": {vhost}, "name": {name}}
	if value != nil {
		query.Set("value", strconv.FormatInt(*value, 10))
	}
	return c.Get(ctx, LimitCheckPath+"?"+query.Encode(), nil)
}

// Usage is the use of virtual hosts in a period.
type Usage struct {
	FirstDay string       `json:"first_day"` // such as 2027-01-31
	LastDay  string       `json:"last_day"`
	VHosts   []VHostUsage `json:"vhosts"`
	// MissingBrokers did not answer. Their most recent traffic is added when they return.
	MissingBrokers []int32 `json:"missing_brokers,omitempty"`
}

// VHostUsage is the use of one virtual host.
type VHostUsage struct {
	VHost   string `json:"vhost"`
	Deleted bool   `json:"deleted,omitempty"`
	// Now is nil if the virtual host was deleted, or the controller did not answer.
	Now *UsageNow `json:"now,omitempty"`
	// Limits has the limits that are set, under their names in /api/vhost-limits.
	Limits map[string]int64 `json:"limits,omitempty"`
	Period UsageTotals      `json:"period"`
	Days   []UsageDay       `json:"days,omitempty"`
}

// UsageNow is what a virtual host has at present.
type UsageNow struct {
	StoredBytes int64 `json:"stored_bytes"` // of one replica of each partition
	Partitions  int64 `json:"partitions"`
	Connections int64 `json:"connections"`
}

// UsageDay is the use on one day.
type UsageDay struct {
	Day string `json:"day"`
	UsageTotals
}

// UsageTotals is the use in a period.
type UsageTotals struct {
	BytesIn         int64   `json:"bytes_in"`
	BytesOut        int64   `json:"bytes_out"`
	MessagesIn      int64   `json:"messages_in"`
	MessagesOut     int64   `json:"messages_out"`
	StoredByteHours float64 `json:"stored_byte_hours"`
	PeakStoredBytes int64   `json:"peak_stored_bytes"`
	PeakPartitions  int64   `json:"peak_partitions"`
	PeakConnections int64   `json:"peak_connections"`
}

// Plus combines the totals of two periods or brokers.
func (t UsageTotals) Plus(o UsageTotals) UsageTotals {
	return UsageTotals{
		BytesIn: t.BytesIn + o.BytesIn, BytesOut: t.BytesOut + o.BytesOut,
		MessagesIn: t.MessagesIn + o.MessagesIn, MessagesOut: t.MessagesOut + o.MessagesOut,
		StoredByteHours: t.StoredByteHours + o.StoredByteHours,
		PeakStoredBytes: max(t.PeakStoredBytes, o.PeakStoredBytes),
		PeakPartitions:  max(t.PeakPartitions, o.PeakPartitions),
		PeakConnections: max(t.PeakConnections, o.PeakConnections),
	}
}
