package rules

import (
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/schema/validate"
)

// Scan is record.Validate for a client's batch, and adds its records in the same pass. A missing key is reported here
// instead of by Wait, with the position of each such record.
func (r *Records) Scan(batch record.Batch, o record.ValidateOptions) (record.Info, error) {
	o.Compacted = r.compacted
	if r.validates {
		o.Visit = r.schemas.Visit
		o.VisitHeaders = validate.Headers
	}
	return record.Validate(batch, &o)
}

// SetDeadline limits the Wait of the current check. Unlike a context, it costs nothing if Wait need not block.
func (r *Records) SetDeadline(deadline time.Time) { r.deadline = deadline }
