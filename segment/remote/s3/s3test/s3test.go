// Package s3test provides an S3 server in memory for tests.
package s3test

import (
	"net/http"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// Handler returns a server with one empty bucket. It checks Content-MD5, but accepts any signature.
func Handler(bucket string) http.Handler {
	backend := s3mem.New()
	if err := backend.CreateBucket(bucket); err != nil {
		panic(err) // the backend is empty
	}
	return gofakes3.New(backend).Server()
}
