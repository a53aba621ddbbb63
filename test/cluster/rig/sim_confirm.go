package rig

import (
	"context"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

// Plan returns what a command would do.
func (s *AdminSim) Plan(host, kind string, args any, assume ...api.PlannedGuest) (api.CommandPlan, error) {
	req := command.NewRequest(kind, "", args)
	req.Assume = assume
	return s.preview(host, req)
}

// PlanAsStopped is Plan with api.CommandRequest.AssumeStopped, as for the option --plan.
func (s *AdminSim) PlanAsStopped(host, kind string, args any) (api.CommandPlan, error) {
	req := command.NewRequest(kind, "", args)
	req.AssumeStopped = true
	return s.preview(host, req)
}

func (s *AdminSim) preview(host string, req api.CommandRequest) (api.CommandPlan, error) {
	req.Cause = "operator uid 0"
	return s.Cluster.Hosts[host].Node().Commands().Preview(command.WithCause(ctx, req.Cause), req)
}

// Confirm is Submit for a command that is bound to a plan, unless the digest is empty. It returns a refusal as an error.
func (s *AdminSim) Confirm(host, kind string, args any, digest string) (api.Command, error) {
	req, err := command.NewRequest(kind, "", args).Confirm(digest)
	require.NoError(s.T, err)
	m := s.Cluster.Hosts[host].Node().Commands()
	c, err := m.Request(ctx, req, "operator uid 0")
	if err != nil {
		return api.Command{}, err
	}
	waiting, cancel := context.WithTimeout(ctx, 20*time.Minute)
	defer cancel()
	m.AwaitEnd(waiting, c.ID)
	c, err = m.View(ctx, c.ID, false)
	require.NoError(s.T, err)
	CheckSchemas(s.T, args, c)
	return c, nil
}
