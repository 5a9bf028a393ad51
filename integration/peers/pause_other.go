//go:build !unix

package peers

import "errors"

// Pause needs a signal that this system does not have.
func (p *Process) Pause() error { return errors.ErrUnsupported }

// Resume needs a signal that this system does not have.
func (p *Process) Resume() error { return errors.ErrUnsupported }
