package cli

import (
	"context"
	"net/http"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/admin"
	"github.com/balsa-broker/balsa/operations"
)

// readStatus asks the brokers at --brokers. If none takes Kafka clients, a broker's HTTP server tells what it knows.
func readStatus(ctx context.Context, c *cli.Context) (*operations.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, operations.AnswerTime)
	defer cancel()
	var r *operations.Status
	err := withAdmin(c, func(_ context.Context, adm operations.Client) (err error) {
		r, err = operations.ReadStatus(ctx, adm)
		if err == nil && c.String("http") != "" {
			r.Damaged, err = readDamaged(ctx, c, adm)
		}
		return err
	})
	if exitCode(err) == exitUnreachable {
		if o, ok := fallbackOperator(ctx, c); ok {
			var s admin.ClusterStatus
			if err = o.call(ctx, http.MethodGet, "/v1/cluster?local=false", "", &s); err == nil {
				r = operations.StatusOf(&s)
			}
		}
	}
	if err != nil {
		return nil, err
	}
	r.Diagnose(time.Now(), programName(), commandFormatter(c))
	return r, nil
}
