package locking

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/enginetest"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/san/dlm"
)

type nodes map[int]dlm.Node

func (n nodes) Nodes(context.Context, string) (map[int]dlm.Node, error) { return n, nil }

func TestDLMHolders(t *testing.T) {
	h := enginetest.NewHost("exclusive", "shared", "free")
	h.Modes["shared"] = model.ModeSH
	h.Answer = func(host string, out any) error {
		if host != "kvm-b" {
			return api.NewError(api.KindUnreachable, "no route")
		}
		*out.(*api.LockdAnswer) = api.LockdAnswer{Modes: map[string]string{"exclusive": "ex", "shared": "sh"}}
		return nil
	}
	cluster := nodes{1: {Name: "kvm-a", Self: true, Member: true}, 2: {Name: "kvm-b", Member: true}, 3: {Name: "kvm-c"}}
	d := &DLM{Env: h.Env, Remote: &executor.Remote{Env: h.Env, Peers: h}, Members: cluster, Leases: h}
	want := map[string][]model.Holder{
		"exclusive": {{HostID: 2, Host: "kvm-b", Mode: model.ModeEX, State: model.HostLive}},
		"shared": {
			{HostID: 1, Host: "kvm-a", Mode: model.ModeSH, State: model.HostLive, Self: true},
			{HostID: 2, Host: "kvm-b", Mode: model.ModeSH, State: model.HostLive},
		},
		"free": {},
	}
	got, err := d.Query(t.Context(), "vg", h.Volumes, Hints{})
	require.NoError(t, err)
	assert.Equal(t, want, got, "a node outside the lockspace holds nothing")

	for problem, silent := range map[string]dlm.Node{"kvm-c is in the lockspace": {Name: "kvm-c", Member: true}, "node 3 has no name": {Member: true}} {
		cluster[3] = silent
		got, err = d.Query(t.Context(), "vg", h.Volumes, Hints{})
		require.ErrorContains(t, err, problem)
		assert.Equal(t, map[string][]model.Holder{"exclusive": want["exclusive"]}, got)
		got, err = d.Query(t.Context(), "vg", h.Volumes[1:2], Hints{SharedHere: true})
		require.NoError(t, err)
		assert.Equal(t, want["shared"], got["shared"])
	}

	_, err = d.answer(t.Context(), "kvm-b", api.LockdQuery{VG: "stopped"})
	require.ErrorContains(t, err, "has not started the lockspace")
}
