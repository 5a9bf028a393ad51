package partition

import (
	"strings"
	"time"

	"github.com/balsa-broker/balsa/segment"
)

// expired summarizes the segments that one retention step deletes, for a log message. Records with old timestamps, such
// as a backfill, are deleted soon after they are written, and nothing else tells the operator why.
type expired struct {
	segments         int
	newest           int64 // time of the newest record, ms
	tooOld, tooLarge bool  // whether retention.ms and retention.bytes, respectively, caused a deletion
}

func (e *expired) add(s *segment.Segment, tooOld, tooLarge bool) {
	if e.segments == 0 || newestIn(s) > e.newest {
		e.newest = newestIn(s)
	}
	e.segments++
	e.tooOld, e.tooLarge = e.tooOld || tooOld, e.tooLarge || tooLarge && !tooOld
}

// report counts and logs the deletion of the offsets [from, to). A ledger has counted its records when it dropped them.
func (e *expired) report(replica *env, from, to int64) {
	if replica.ledger == nil && replica.o.OnExpired != nil {
		replica.o.OnExpired(to - from)
	}

	var rules []string
	if e.tooOld {
		rules = append(rules, "retention.ms")
	}
	if e.tooLarge {
		rules = append(rules, "retention.bytes")
	}
	replica.logger.Info("Retention deleted records", "from", from, "to", to-1, "rule", strings.Join(rules, " and "),
		"newest_timestamp", time.UnixMilli(e.newest).UTC().Format(time.RFC3339), "segments", e.segments)
}
