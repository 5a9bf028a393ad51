package fetcher

import (
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

// maxGaps limits a gapList. Only recent gaps need to be exact.
const maxGaps = 4

// gapList covers the offsets of a queue that were not copied, in ascending order. Its first range may also cover
// offsets that were (rule M23).
type gapList []api.OffsetRange

// with returns the list with a further gap at its end.
func (g gapList) with(from, to int64) gapList {
	g = append(g, api.OffsetRange{From: from, To: to})
	if len(g) > maxGaps {
		g[1].From = 0
		g = g[1:]
	}
	return g
}

// covering returns a list that also covers the gaps of earlier leaders. The log remembers only the last of those.
func (g gapList) covering(lost partition.LostOffsets) gapList {
	if lost.Total == 0 || (len(g) > 0 && g[len(g)-1].To >= lost.To) {
		return g
	}
	return gapList{{From: 0, To: lost.To}}
}

// isWithheld reports whether a batch stands for messages that a queue hides from readers, because it was purged.
func isWithheld(b record.Batch) bool { return b.Count() == 0 && !b.Control() }
