package remote

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

const (
	claimVersion = 1
	// maxClaimBytes limits a claim before and after decompression. It is enough for about 16 million objects.
	maxClaimBytes = 1<<31 - 1
)

// ErrBadClaim means that a claim is damaged, or was written by a later version.
var ErrBadClaim = errors.New("the claim cannot be read")

// claim is an object in which one cluster, the claimant, lists objects of another cluster that it needs. Its name is
//
//	OWNER/claims/CLAIMANT.SEQUENCE.COUNT.RANDOM
//
// SEQUENCE orders the claims of one claimant, and COUNT is the number of listed objects. All claims that exist apply.
type claim struct {
	Object
	claimant        string
	sequence, count int64
}

// claimContent is stored as JSON, compressed with gzip, which also provides the checksum.
type claimContent struct {
	Version int      `json:"version"`
	Objects []string `json:"objects"` // sorted
	// The claim of a restore has the name and a copy of its backup's manifest, which the owner may delete at any time.
	Backup   string `json:"backup,omitempty"`
	Manifest []byte `json:"manifest,omitempty"`
}

// parseClaim accepts any name, so that a claim is never overlooked. Numbers that it cannot parse are 0.
func parseClaim(o Object) claim {
	parts := strings.Split(strings.TrimPrefix(o.Name, claimsPrefix(ClusterOf(o.Name))), ".")
	k := claim{Object: o, claimant: parts[0]}
	if n := len(parts) - 3; n > 0 {
		k.claimant = strings.Join(parts[:n], ".")
		k.sequence, _ = strconv.ParseInt(parts[n], 10, 64)
		k.count, _ = strconv.ParseInt(parts[n+1], 10, 64)
	}
	return k
}

// writeClaim stores a claim that follows this cluster's earlier claims on the owner's objects, and returns its name.
func (c *Client) writeClaim(ctx context.Context, owner string, earlier []claim, content claimContent) (string, error) {
	var sequence int64
	for _, k := range earlier {
		sequence = max(sequence, k.sequence+1)
	}
	content.Version = claimVersion
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if err := errors.Join(json.NewEncoder(w).Encode(content), w.Close()); err != nil {
		return "", err
	}
	name := fmt.Sprintf("%s%s.%d.%d.%016x", claimsPrefix(owner), c.ClusterID(), sequence, len(content.Objects), Random())
	return name, c.putOnce(ctx, name, b.Bytes())
}

func (c *Client) readClaim(ctx context.Context, k claim) (content claimContent, err error) {
	if k.Size > maxClaimBytes {
		return content, fmt.Errorf("%s: %w: it has %d bytes", k.Name, ErrBadClaim, k.Size)
	}
	b := make([]byte, k.Size)
	if err := c.Get(ctx, k.Name, 0, b); err != nil {
		return content, err
	}
	if content, err = decodeClaim(b); err != nil {
		return claimContent{}, fmt.Errorf("%s: %w: %w", k.Name, ErrBadClaim, err)
	}
	return content, nil
}

func decodeClaim(b []byte) (content claimContent, err error) {
	r, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		return content, err
	}
	if b, err = io.ReadAll(io.LimitReader(r, maxClaimBytes)); err != nil {
		return content, err
	}
	if err := json.Unmarshal(b, &content); err != nil {
		return content, err
	}
	if content.Version != claimVersion {
		return content, fmt.Errorf("it has the unknown version %d", content.Version)
	}
	return content, nil
}
