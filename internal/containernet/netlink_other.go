//go:build !linux

package containernet

import "errors"

func activeLinks() ([]link, error) { return nil, errors.ErrUnsupported }

func mainRoutes() ([]route, error) { return nil, errors.ErrUnsupported }
