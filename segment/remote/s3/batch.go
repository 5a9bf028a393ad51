package s3

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/segment/remote"
)

const parallelDeletes = 32

// DeleteBatch implements remote.BatchDeleter. Not every server has DeleteObjects, so it deletes each object that this
// request has failed to delete with a request of its own.
func (s *Store) DeleteBatch(ctx context.Context, names []string) (locked []bool, err error) {
	failed, all := s.deleteObjects(ctx, names)
	locked = make([]bool, len(names))
	deletes, deleting := errgroup.WithContext(ctx)
	deletes.SetLimit(parallelDeletes)
	for i, name := range names {
		if deleting.Err() != nil || (!all && !failed[name]) {
			continue
		}
		deletes.Go(func() error {
			err := s.Delete(deleting, name)
			if errors.Is(err, remote.ErrLocked) {
				locked[i] = true
				return nil
			}
			return err
		})
	}
	if err := deletes.Wait(); err != nil {
		return nil, err
	}
	return locked, ctx.Err() // the library stops silently when the context ends
}

// deleteObjects returns the names that it has not deleted, or true if that may be all of them.
func (s *Store) deleteObjects(ctx context.Context, names []string) (failed map[string]bool, all bool) {
	// For Google Cloud Storage, the library would send one request after the other.
	if len(names) == 1 || s3utils.IsGoogleEndpoint(*s.requests.EndpointURL()) {
		return nil, true
	}
	objects := make([]minio.ObjectInfo, len(names))
	for i, name := range names {
		objects[i].Key = s.prefix + name
	}
	results, err := s.requests.RemoveObjectsWithIter(ctx, s.bucket, slices.Values(objects), minio.RemoveObjectsOptions{})
	if err != nil {
		return nil, true
	}
	failed = map[string]bool{}
	for r := range results {
		if r.Err != nil {
			failed[strings.TrimPrefix(r.ObjectName, s.prefix)] = true
		}
	}
	return failed, failed[""]
}
