package s3

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/balsa-broker/balsa/internal/awskeys"
	"github.com/balsa-broker/balsa/segment/remote"
)

const maxMessageBytes = 300

// byCode classifies the error codes whose HTTP status is ambiguous.
var byCode = map[string]error{
	"NoSuchKey":    remote.ErrNotFound,
	"InvalidRange": remote.ErrTruncated,

	"SlowDown":       remote.ErrSlow,
	"SlowDownRead":   remote.ErrSlow,
	"SlowDownWrite":  remote.ErrSlow,
	"RequestTimeout": remote.ErrSlow,

	"RetentionPolicyNotMet":      remote.ErrLocked, // Google Cloud Storage
	"ObjectUnderActiveHold":      remote.ErrLocked,
	"ObjectLockedByBucketPolicy": remote.ErrLocked, // Cloudflare R2

	"QuotaExceeded":                  remote.ErrFull,
	"InsufficientCapacity":           remote.ErrFull,
	"XMinioAdminBucketQuotaExceeded": remote.ErrFull,

	"AuthorizationHeaderMalformed": remote.ErrRefused,
	"ExpiredToken":                 remote.ErrRefused,
	"InvalidToken":                 remote.ErrRefused,
}

var byStatus = map[int]error{
	http.StatusRequestedRangeNotSatisfiable: remote.ErrTruncated,
	http.StatusTooManyRequests:              remote.ErrSlow,
	http.StatusGatewayTimeout:               remote.ErrSlow,
	http.StatusInsufficientStorage:          remote.ErrFull,
	http.StatusUnauthorized:                 remote.ErrRefused,
	http.StatusForbidden:                    remote.ErrRefused,
}

// classify converts an error of the library to one of package remote. It keeps only the text of the original error,
// without the credentials, which a server may quote.
func (s *Store) classify(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, awskeys.ErrMissing) {
		return fmt.Errorf("%w: %w", remote.ErrRefused, err)
	}
	kind, text := remote.ErrDown, err.Error()
	if response, ok := errors.AsType[minio.ErrorResponse](err); ok {
		text = response.Code + ": " + text
		kind = cmp.Or(byCode[response.Code], byStatus[response.StatusCode], kind)
	}
	text = strings.Join(strings.Fields(s.keys.Redact(text)), " ")
	if len(text) > maxMessageBytes {
		text = strings.ToValidUTF8(text[:maxMessageBytes], "") + "..."
	}
	return fmt.Errorf("%w (%s)", kind, text)
}
