package queue

import "github.com/balsa-broker/balsa/queue/ledger"

// admitted counts the ready messages below Next.
func admitted(book *ledger.Ledger) int64 { return book.Ready() - (book.End() - book.Next()) }

// countedBelow is the offset below which messages count when the oldest ones of a full queue are dropped. Unread messages do not count, because they
// may be delayed, filtered or aborted. But a screened ledger admits no more at its ReturnedLimit. If it is mostly ready messages that fill it, its
// backlog counts.
func countedBelow(book *ledger.Ledger) int64 {
	if book.Setting(ledger.NeedsAdmission) != 0 && (book.Unadmitted() > 0 || book.Delayed() > admitted(book)) {
		return book.Next()
	}
	return book.End()
}

// counted is the number of ready messages below countedBelow.
func counted(book *ledger.Ledger) int64 { return admitted(book) + countedBelow(book) - book.Next() }

// knownBelow is the offset below which the ledger knows which records are ready. A screened one has to admit them first.
func knownBelow(book *ledger.Ledger) int64 {
	if book.Setting(ledger.NeedsAdmission) != 0 {
		return book.Next()
	}
	return book.End()
}

// tooMany returns how many of the counted messages a screened ledger has to drop.
func (l *limits) tooMany(counted int64) int64 {
	if l.maxLength < 0 || l.refuses {
		return 0
	}
	return counted - l.maxLength
}

// shorten drops messages of a screened ledger that are too many. The setting MaxLength does it for all other ledgers: it also counts messages
// that the leader has not read, which may be delayed.
func (l *lead) shorten(limits *limits) {
	for l.leads() {
		var gone []ledger.Range
		l.view(func(book *ledger.Ledger) {
			if excess := limits.tooMany(counted(book)); excess > 0 && book.Setting(ledger.NeedsAdmission) != 0 {
				gone = book.OldestReady(excess, book.Next())
			}
		})
		if !l.dropExcess(limits, gone) {
			return
		}
	}
}
