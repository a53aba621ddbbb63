package api

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
)

type remoteError struct{ error }

func (remoteError) Answered()       {}
func (e remoteError) Unwrap() error { return e.error }

func failing(err error) Caller {
	return CallerFunc(func(context.Context, string, string, any, any) error { return err })
}

func TestOnlyAMissingRouteMeansAMissingFeature(t *testing.T) {
	notFound := NewError(KindNotFound, "not found")
	call := PeerCall[None, string]{Feature: FeatureHostFailures}

	err := call.Send(t.Context(), failing(remoteError{notFound}), "kvm-b", None{})
	assert.EqualError(t, err, "virtlvm on kvm-b is too old: it lacks the feature host-failures; upgrade it")
	assert.True(t, Answered(err))
	assert.Equal(t, KindUnsupported, KindOf(err))

	call = call.Or(func(_ context.Context, host string) (string, error) { return "instead of " + host, nil })
	answer, err := call.Do(t.Context(), failing(remoteError{notFound}), "kvm-b", None{})
	assert.NoError(t, err)
	assert.Equal(t, "instead of kvm-b", answer)

	for name, failure := range map[string]error{
		"not a peer":     notFound,
		"a refusal":      remoteError{NewError(KindUnsupported, "no watchdog")},
		"a refused host": Version{}.CheckRelease("kvm-b"),
	} {
		assert.Equal(t, failure, call.Send(t.Context(), failing(failure), "kvm-b", None{}), name)
	}
}

func TestHandlerDoesNotImitateAMissingRoute(t *testing.T) {
	for want, call := range map[Kind]PeerCall[None, None]{KindNotFound: basicCall[None, None]("", 0), KindInUse: {}} {
		route := call.Handle(func(context.Context, string, None) (None, error) {
			return None{}, NewError(KindNotFound, "no such guest")
		})
		_, err := route.Handle(t.Context(), "kvm-a", func(any) error { return nil })
		assert.Equal(t, want, KindOf(err))
	}
}
