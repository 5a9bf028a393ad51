package meta

import "strings"

// The prefixes of the derived queues, which the broker declares when the first message for one arrives.
const (
	DLQPrefix    = "%DLQ%"    // holds the dead-lettered messages of a queue that have no other destination
	FailedPrefix = "%FAILED%" // holds the records of a stream or topic that share groups have given up on
	DelayPrefix  = "%DELAY%"  // holds the delayed messages of a stream or topic
)

// DerivedPrefixes lists the prefixes above. It must not be changed.
var DerivedPrefixes = []string{DLQPrefix, DelayPrefix, FailedPrefix}

// matchesOrigins reports whether a pattern matches each name that a queue's name is derived from. Otherwise a pattern
// that excludes the queue orders matches %DLQ%orders only by accident, and could expire its messages, or dead-letter
// them to other users.
func (p *QueuePolicy) matchesOrigins(name string) bool {
	for _, prefix := range DerivedPrefixes {
		if origin, ok := strings.CutPrefix(name, prefix); ok {
			return p.matchesName(origin) && p.matchesOrigins(origin)
		}
	}
	return true
}

// spares reports whether an ordinary policy leaves out a %DLQ% queue that its pattern matches. The TTL or the length
// limit of a queue would otherwise delete the dead letters that Balsa has kept for it.
func (p *QueuePolicy) spares(s subject) bool {
	return s.typed && strings.HasPrefix(s.Name, DLQPrefix) && !p.namesRocketMQ()
}
