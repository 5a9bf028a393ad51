package rules

import (
	"slices"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/schema/validate"
)

// Scan is record.Validate for a client's batch, and adds its records in the same pass. A missing key is reported here
// instead of by Wait, with the position of each such record. o.Visit, if set, also receives the records.
func (r *Records) Scan(batch record.Batch, o record.ValidateOptions) (record.Info, error) {
	o.Compacted = r.compacted
	switch callers := o.Visit; {
	case !r.validates:
	case callers == nil:
		o.Visit, o.VisitHeaders = r.schemas.Visit, validate.Headers
	default:
		o.VisitHeaders = slices.Concat(o.VisitHeaders, validate.Headers)
		o.Visit = func(one *record.Record) {
			callers(one)
			r.schemas.Visit(one)
		}
	}
	return record.Validate(batch, &o)
}

// SetDeadline limits the Wait of the current check. Unlike a context, it costs nothing if Wait need not block.
func (r *Records) SetDeadline(deadline time.Time) { r.deadline = deadline }
