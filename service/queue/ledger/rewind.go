package ledger

import (
	"slices"

	"github.com/balsa-broker/balsa/internal/binfields"
)

// events are the settings that act on a ledger instead of configuring it.
var events = []Setting{Closed, Start, Recovered, Purged, Standby, Independent, Replay}

// SettingsOf returns a frame with only those commands of a frame that configure the ledger, or nil if it has none. The
// result neither advances the ledger's time nor ends a delivery.
//
// A restore drops a queue's last commands but keeps its last records. It must keep these commands too: without
// NeedsAdmission, for example, a delayed message or the record of an aborted transaction would be delivered at once.
func SettingsOf(frame []byte) []byte {
	d := decoder{r: binfields.Reader{Rest: frame}}
	if d.r.Byte() != version {
		return nil
	}
	d.r.Uvarint() // the time
	var settings []Command
	for d.next() {
		if c := &d.c; c.Kind == Set && !slices.Contains(events, c.Setting) {
			settings = append(settings, Command{Kind: Set, Setting: c.Setting, Value: c.Value})
		}
	}
	if len(settings) == 0 {
		return nil
	}
	rest, _ := New().AppendFrame(nil, 0, settings)
	return rest
}
