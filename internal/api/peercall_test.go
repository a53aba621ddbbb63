package api

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
)

type remoteError struct{ error }

func (remoteError) Answered()       {}
func (e remoteError) Unwrap() error { return e.error }

func TestOnlyAMissingRouteIsOutdated(t *testing.T) {
	notFound := NewError(KindNotFound, "not found")
	send := func(feature string, err error) error {
		via := CallerFunc(func(context.Context, string, string, any, any) error { return err })
		return PeerCall[None, None]{Feature: feature}.Send(t.Context(), via, "kvm-b", None{})
	}
	err := send(FeatureThin, remoteError{notFound})
	assert.EqualError(t, err, "virtlvm on kvm-b is too old: it lacks the feature thin-volumes; upgrade it")
	assert.True(t, Outdated(err))
	assert.True(t, Answered(err))
	assert.Equal(t, KindUnsupported, KindOf(err))

	assert.False(t, Outdated(send("", remoteError{notFound})), "every release has the route")
	assert.False(t, Outdated(send(FeatureThin, notFound)), "the host is not a peer")
	assert.False(t, Outdated(send(FeatureThin, remoteError{NewError(KindUnsupported, "no watchdog")})))
}

func TestHandlerDoesNotImitateAMissingRoute(t *testing.T) {
	for feature, want := range map[string]Kind{"": KindNotFound, FeatureThin: KindInUse} {
		route := PeerCall[None, None]{Feature: feature}.Handle(func(context.Context, string, None) (None, error) {
			return None{}, NewError(KindNotFound, "no such guest")
		})
		_, err := route.Handle(t.Context(), "kvm-a", func(any) error { return nil })
		assert.Equal(t, want, KindOf(err), feature)
	}
}
