package admin

import (
	"context"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// InitCurveSecret gives the cluster's ZeroMQ ports this secret key, unless they have one. It returns when every broker
// has the key that applies.
func (ad *Admin) InitCurveSecret(ctx context.Context, secret [32]byte) error {
	if err := ad.metadata.Image().NeedsCurveLevel(); err != nil {
		return err // an older controller could not read the command
	}
	return ad.lease.ChangeEverywhere(ctx, meta.InitCurveSecret{Secret: string(secret[:])})
}
