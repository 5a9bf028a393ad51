package base

import (
	"fmt"

	"github.com/balsa-broker/balsa/internal/humanize"
)

// WithUnknown adds to an error how many records or messages were sent and not answered, if there are any.
func WithUnknown(err error, count int, noun string) error {
	if count <= 0 {
		return err
	}
	return fmt.Errorf("%w; %s may or may not be stored", err, humanize.Plural(count, noun))
}
