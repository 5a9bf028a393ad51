package partition

import (
	"errors"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
)

// An entry that is too large for replication is rejected up front.
func TestEntryTooLarge(t *testing.T) {
	p := new(Partition)
	if err := p.Append(make(record.Batch, maxEntry+1), -1, time.Second).Result().Err; !errors.Is(err, record.ErrTooLarge) {
		t.Fatal(err)
	}
}
