package s3

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
)

// maxPageBytes is far more than a page of 1,000 objects needs.
const maxPageBytes = 32 << 20

// listChecker is an http.RoundTripper that fails a page of ListObjectsV2 unless it is one. S3 may send an error
// document with status 200, which the library would take for an empty last page (safety rule T4).
type listChecker struct{ next http.RoundTripper }

func (c listChecker) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := c.next.RoundTrip(request)
	if err != nil || response.StatusCode != http.StatusOK || !request.URL.Query().Has("list-type") {
		return response, err
	}

	// A page that exceeds the limit is cut, and then is not well-formed.
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxPageBytes))
	if err != nil {
		return nil, err
	}
	var page struct {
		XMLName xml.Name `xml:"ListBucketResult"`
	}
	if err := xml.Unmarshal(body, &page); err != nil {
		return nil, fmt.Errorf("the response is not a list of objects: %w", err)
	}

	checked := *response
	checked.Body = io.NopCloser(bytes.NewReader(body))
	return &checked, nil
}
