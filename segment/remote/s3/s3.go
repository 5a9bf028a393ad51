// Package s3 implements remote.Store for Amazon S3 and compatible servers. It uses only PutObject, GetObject,
// ListObjectsV2, DeleteObject and DeleteObjects, and GetBucketLocation if no region is configured.
package s3

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/awskeys"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/segment/remote"
)

const (
	amazonEndpoint = "s3.amazonaws.com"
	// attempts is how often a request is sent. S3 expects clients to repeat the occasional request that fails with a
	// server error. Longer outages are left to the callers.
	attempts   = 3
	retryPause = 100 * time.Millisecond
	// Google Cloud Storage and R2 accept one write a second to an object, such as the marker.
	throttledPause = time.Second
	// idleConnections is enough for the concurrent downloads of a busy broker.
	idleConnections = 64
)

// Store is a prefix in a bucket.
type Store struct {
	bucket, prefix string
	keys           *awskeys.Keys
	encryption     encrypt.ServerSide // nil leaves it to the bucket
	transport      *http.Transport
	// The library repeats the failed requests of requests, but not those of uploads: it would rewind a body that the
	// failed request may still be reading.
	requests, uploads *minio.Core
}

// Open returns the store at a location. credentials is a value of balsa.remote.credentials. Open neither connects nor
// reads the credentials, so that a broker starts without its store (safety rule T6).
func Open(l config.RemoteLocation, credentials string) (*Store, error) {
	transport, err := minio.DefaultTransport(!l.Plaintext)
	if err != nil {
		return nil, err
	}
	transport.MaxIdleConnsPerHost = idleConnections
	transport.ResponseHeaderTimeout = 0 // remote.Client sets the deadlines
	s := &Store{bucket: l.Bucket, prefix: l.Prefix, keys: newKeys(credentials), transport: transport}
	if s.encryption, err = encryptionOf(l); err != nil {
		return nil, err
	}
	o := minio.Options{
		Creds: s.keys.Cache, Secure: !l.Plaintext, Region: l.Region, MaxRetries: attempts,
		Transport: listChecker{transport},
	}
	switch l.Addressing {
	case "path":
		o.BucketLookup = minio.BucketLookupPath
	case "virtual":
		o.BucketLookup = minio.BucketLookupDNS
	}
	endpoint := cmp.Or(l.Endpoint, amazonEndpoint)
	if s.requests, err = minio.NewCore(endpoint, &o); err != nil {
		return nil, err
	}
	o.MaxRetries = 1
	if s.uploads, err = minio.NewCore(endpoint, &o); err != nil {
		return nil, err
	}
	keepHost(s.requests.Client, l)
	keepHost(s.uploads.Client, l)
	return s, nil
}

// Close closes the idle connections.
func (s *Store) Close() { s.transport.CloseIdleConnections() }

// Put implements remote.Store. It reads the body once to compute the header Content-MD5, which the request's signature
// covers. The server rejects content that differs from it.
func (s *Store) Put(ctx context.Context, name string, body remote.Body) error {
	sum := md5.New()
	if _, err := io.CopyN(sum, body.Open(), body.Size); err != nil {
		return err
	}
	digest := base64.StdEncoding.EncodeToString(sum.Sum(nil))
	options := minio.PutObjectOptions{DisableContentSha256: true, ServerSideEncryption: s.encryption}
	for attempt := 1; ; attempt++ {
		_, err := s.uploads.PutObject(ctx, s.bucket, s.prefix+name, body.Open(), body.Size, digest, "", options)
		err = s.classify(err)
		pause, transient := retryPause, errors.Is(err, remote.ErrDown)
		if errors.Is(err, remote.ErrSlow) {
			pause, transient = throttledPause, true
		}
		if !transient || attempt == attempts || retry.Sleep(ctx, time.Duration(attempt)*pause) != nil {
			return err
		}
	}
}

// Get implements remote.Store.
func (s *Store) Get(ctx context.Context, name string, offset int64, p []byte) error {
	if len(p) == 0 { // HTTP has no empty range
		_, err := remote.Stat(ctx, s, name)
		return err
	}
	var options minio.GetObjectOptions
	if err := options.SetRange(offset, offset+int64(len(p))-1); err != nil {
		return err
	}
	content, info, header, err := s.requests.GetObject(ctx, s.bucket, s.prefix+name, options)
	if err != nil {
		return s.classify(err)
	}
	defer content.Close()
	// A proxy may ignore the range and send the whole object.
	if offset > 0 && !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", offset)) {
		return fmt.Errorf("%w: the server did not send the requested range", remote.ErrDown)
	}
	if info.Size >= 0 && info.Size < int64(len(p)) {
		return remote.ErrTruncated
	}
	_, err = io.ReadFull(content, p)
	return s.classify(err)
}

// List implements remote.Store.
func (s *Store) List(ctx context.Context, prefix string, visit func(remote.Object) error) error {
	options := minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true, FetchOwner: new(false)}
	for o := range s.requests.ListObjectsIter(ctx, s.bucket, options) {
		if o.Err != nil {
			return s.classify(o.Err)
		}
		name, ours := strings.CutPrefix(o.Key, s.prefix)
		if !ours || !strings.HasPrefix(name, prefix) || remote.ValidName(name) != nil {
			continue // for example the placeholder of a directory
		}
		if err := visit(remote.Object{Name: name, Size: o.Size, Modified: o.LastModified}); err != nil {
			return err
		}
	}
	// The iterator stops silently when the context ends, and a partial list must not look complete (rule T4).
	return ctx.Err()
}

// Clusters implements remote.ClusterLister.
func (s *Store) Clusters(ctx context.Context) (ids []string, err error) {
	options := minio.ListObjectsOptions{Prefix: s.prefix, FetchOwner: new(false)}
	for o := range s.requests.ListObjectsIter(ctx, s.bucket, options) {
		if o.Err != nil {
			return nil, s.classify(o.Err)
		}
		if id, ok := strings.CutSuffix(strings.TrimPrefix(o.Key, s.prefix), "/"); ok {
			ids = append(ids, id)
		}
	}
	return ids, ctx.Err()
}

// Delete implements remote.Store.
func (s *Store) Delete(ctx context.Context, name string) error {
	err := s.classify(s.requests.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{}))
	if errors.Is(err, remote.ErrNotFound) { // the response of Google Cloud Storage
		return nil
	}
	return err
}
