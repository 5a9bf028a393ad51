package operations

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
)

// CheckDeclaration returns the error with which the brokers would refuse a declaration. The kind is "queue" or
// "exchange". It changes nothing.
func CheckDeclaration(ctx context.Context, c api.Client, kind, vhost string, d api.Declaration) error {
	return postCheck(ctx, c, d, kind+"s", vhost, d.Name)
}

// CheckBinding is CheckDeclaration for a new binding.
func CheckBinding(ctx context.Context, c api.Client, vhost string, b api.Binding) error {
	kind := "q"
	if b.TargetType == "exchange" {
		kind = "e"
	}
	return postCheck(ctx, c, b, "bindings", vhost, "e", b.Source, kind, b.Target)
}

// postCheck requests the dry run of a change. An older broker does not have the route, and cannot tell.
func postCheck(ctx context.Context, c api.Client, body any, path ...string) error {
	_, err := c.Do(ctx, http.MethodPost, api.Path(path...)+"/check", body, nil)
	if refused, ok := errors.AsType[*api.Error](err); ok && strings.HasPrefix(refused.Reason, "Balsa does not have") {
		return nil
	}
	return err
}
