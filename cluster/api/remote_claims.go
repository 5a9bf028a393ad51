package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// remotePath returns the path of a request about a cluster in the object store, with a parameter if it is set.
func remotePath(resource, cluster, parameter string, set bool) string {
	path := "/v1/remote/" + resource + "/" + url.PathEscape(cluster)
	if set {
		path += "?" + parameter + "=true"
	}
	return path
}

// TakeOver makes this cluster the owner of the objects of a cluster that has stopped. Without force, this cluster must
// have been restored or recovered from it.
func (c Client) TakeOver(ctx context.Context, cluster string, force bool) (*RemoteOwner, error) {
	return fetch[RemoteOwner](ctx, c, http.MethodPost, remotePath("take-over", cluster, "force", force), RemoteHeader)
}

// PlanTakeOver makes the checks of TakeOver, and describes its effect.
func (c Client) PlanTakeOver(ctx context.Context, cluster string, force bool) (*TakeOverPlan, error) {
	return fetch[TakeOverPlan](ctx, c, http.MethodGet, remotePath("take-over", cluster, "force", force), "")
}

// UndoTakeOver returns its objects to a cluster that was taken over.
func (c Client) UndoTakeOver(ctx context.Context, cluster string, dryRun bool) (*RemoteOwner, error) {
	path := remotePath("take-over", cluster, "dry_run", dryRun)
	return fetch[RemoteOwner](ctx, c, http.MethodDelete, path, RemoteHeader)
}

// RemoteClaims reads the claims that concern this cluster from the object store.
func (c Client) RemoteClaims(ctx context.Context) (*RemoteClaims, error) {
	return fetch[RemoteClaims](ctx, c, http.MethodGet, "/v1/remote/claims", "")
}

// ReleaseClaims deletes the claims of a stopped cluster on this cluster's objects, and returns them.
func (c Client) ReleaseClaims(ctx context.Context, cluster string, dryRun bool) (*RemoteClaims, error) {
	return fetch[RemoteClaims](ctx, c, http.MethodDelete, remotePath("claims", cluster, "dry_run", dryRun), RemoteHeader)
}

// TakeOverPlan says what this cluster may delete after a take-over.
type TakeOverPlan struct {
	Clusters []string `json:"clusters"` // the other cluster, and those that it has taken over
	Backups  int64    `json:"backups"`
	// The tiered objects that neither this cluster nor a third one claims. If Partial is set, there may be more.
	Objects int64 `json:"unclaimed_objects"`
	Bytes   int64 `json:"unclaimed_bytes"`
	Partial bool  `json:"partial,omitempty"`
}

// RemoteClaims lists the claims of other clusters on the objects that a cluster manages, and its claims on theirs.
type RemoteClaims struct {
	Cluster   string        `json:"cluster"`
	TakenOver []string      `json:"taken_over"`
	Claims    []RemoteClaim `json:"claims"`
	Usage     []RemoteUsage `json:"usage,omitempty"` // only in the response to a GET
}

// RemoteUsage is what one cluster has in the object store.
type RemoteUsage struct {
	Cluster       string    `json:"cluster"`
	Backups       int64     `json:"backups"`
	BackupBytes   int64     `json:"backup_bytes"`
	TieredObjects int64     `json:"tiered_objects"`
	TieredBytes   int64     `json:"tiered_bytes"`      // including those that only backups need
	Partial       bool      `json:"partial,omitempty"` // the listing took too long, so there may be more
	LastSeen      time.Time `json:"last_seen,omitzero"`
	// Abandoned means that the cluster has stopped and was not taken over, so that nothing deletes its objects.
	Abandoned bool `json:"abandoned,omitempty"`
}

// RemoteClaim says that one cluster needs objects of another, which are therefore not deleted.
type RemoteClaim struct {
	Claimant string `json:"claimant"`
	Owner    string `json:"owner"`
	// Objects may count an object twice during a restore, and in a bucket with a retention lock.
	Objects int64 `json:"objects"`
	// LastSeen is when the claimant last renewed its marker, which a running cluster does every five minutes.
	LastSeen time.Time `json:"last_seen,omitzero"`
}
