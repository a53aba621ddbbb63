package cluster

import (
	"context"
	"errors"
)

// probeVirt is node.Probes on a fake libvirt, whose guests have no display and always answer through their agent.
type probeVirt struct{ h *Host }

func (probeVirt) Screenshot(context.Context, string) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

func (probeVirt) ResumePanicked(context.Context, string) error { return errors.ErrUnsupported }

func (probeVirt) PingAgent(context.Context, string) error { return nil }
