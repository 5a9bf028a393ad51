package memory

// This file counts stored state, which waiting does not free: the ledgers of all replicas on the broker.

// StoredLevel says how much room a broker has for stored state. Brokers send these values to each other.
type StoredLevel uint8

// The levels.
const (
	StoredFits StoredLevel = iota
	// StoredFull means that clients' messages are refused if they would add to the state.
	StoredFull
	// StoredOverfull means that messages that cannot be refused, such as dead-lettered ones, stay only in their logs.
	StoredOverfull
)

// AddStored counts a change of the stored state.
func (b *Budget) AddStored(bytes int64) { b.stored.Add(bytes) }

// AddPromised counts a change of the state that stored messages will add when their leader has read them. Producers
// can be far ahead of that.
func (b *Budget) AddPromised(bytes int64) { b.promised.Add(bytes) }

// Stored returns the size of the stored state, including the promised part.
func (b *Budget) Stored() int64 { return b.stored.Load() + b.promised.Load() }

// StoredLimit returns the size at which the stored state is full. It is overfull at half of the budget, which
// leaves room for the writes that were under way. The other half is for the pools, and for the copies that writing or
// loading a checkpoint makes.
func (b *Budget) StoredLimit() int64 { return b.total() / 3 }

// StoredLevel compares the stored state with its limits.
func (b *Budget) StoredLevel() StoredLevel {
	switch limit := b.StoredLimit(); {
	case b.stored.Load() >= limit+limit/2:
		return StoredOverfull
	case b.Stored() >= limit:
		return StoredFull
	default:
		return StoredFits
	}
}
