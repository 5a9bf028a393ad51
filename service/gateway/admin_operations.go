package gateway

import (
	"context"

	"github.com/balsa-broker/balsa/service/auth"
)

// This file has the changes that consist of one step, and those that another service validates and makes: backups,
// mirrors, the object store, the states of brokers, recoveries and keys.

// single is a change that succeeds or fails as a whole.
type single struct {
	validate func() error // may be nil
	commit   func() error
	audit    []string
}

// asAdministrator makes a change that needs Alter on the cluster.
func (a *Admin) asAdministrator(ctx context.Context, change single) error {
	return a.makeSingle(ctx, a.permitAdministrator, change)
}

func (a *Admin) makeSingle(ctx context.Context, permit func() error, change single) error {
	return administerOne(ctx, a, change, steps[single]{
		permitRequest: permit,
		validate: func(c single) error {
			if c.validate == nil {
				return nil
			}
			return c.validate()
		},
		commit: oneByOne(func(c single) error { return c.commit() }),
		audit: func(done []single) []string {
			if len(done) == 0 {
				return nil
			}
			return change.audit
		},
	})
}

// permitAdministrator requires Alter on the cluster. The permission then holds for the rest of the request, so that
// administrators who delete themselves are not stopped halfway.
func (a *Admin) permitAdministrator() error {
	if a.isAdministrator.Load() {
		return nil
	}
	if err := a.authorize(alterCluster); err != nil {
		return err
	}
	a.isAdministrator.Store(true)
	return nil
}

// Operation validates and makes a change. It returns the lines for the audit log, which are written even with an error,
// because the change may be partial or its outcome unknown.
type Operation func() (audit []string, err error)

// Operate runs an operation that needs Alter on the cluster. The operation may call other methods of the Admin.
func (a *Admin) Operate(ctx context.Context, run Operation) error {
	return a.operate(ctx, a.permitAdministrator, run)
}

// OperateWith is like Operate for an operation that needs other permissions.
func (a *Admin) OperateWith(ctx context.Context, needed []auth.Right, run Operation) error {
	return a.operate(ctx, func() error { return a.authorize(needed...) }, run)
}

func (a *Admin) operate(ctx context.Context, permit func() error, run Operation) error {
	var lines []string
	return administerOne(ctx, a, run, steps[Operation]{
		permitRequest: permit,
		commit:        oneByOne(func(run Operation) (err error) { lines, err = run(); return err }),
		audit:         func([]Operation) []string { return lines },
	})
}
