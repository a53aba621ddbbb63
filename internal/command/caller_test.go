package command

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestByRoot(t *testing.T) {
	assert.False(t, ByRoot(t.Context()))
	for cause, want := range map[string]bool{
		"operator uid 0": true, "operator uid 0 on kvm-b": true,
		"": false, "operator": false, "operator on kvm-b": false, "operator uid 987654 on kvm-b": false, "host kvm-b": false,
	} {
		assert.Equal(t, want, ByRoot(WithCause(t.Context(), cause)), cause)
	}
}

func TestContextWithoutACallerHasNoRights(t *testing.T) {
	for _, ctx := range []context.Context{t.Context(), WithCause(t.Context(), ""), WithGroups(t.Context(), []uint32{0})} {
		assert.False(t, ByRoot(ctx))
		delegate, isDelegated := DelegateOf(ctx)
		assert.True(t, isDelegated)
		assert.Zero(t, delegate)

		member, isMember := MemberOf(ctx)
		require.True(t, isMember)
		who, err := member.Account(ctx)
		require.NoError(t, err)
		assert.Equal(t, []uint32{nobodysID}, who.Groups)

		assert.Equal(t, api.KindForbidden, api.KindOf(new(Manager).permit(ctx, "", api.KindGuestStart, nil)))
	}
}

func TestOwnPreviewKeepsTheCallerWithoutRootsExemptions(t *testing.T) {
	assert.False(t, ByRoot(WithCause(WithCause(t.Context(), "operator uid 0"), "")))

	member, isMember := MemberOf(WithCause(WithCause(t.Context(), UserCause(987654, "ann")), ""))
	assert.True(t, isMember)
	assert.Equal(t, "ann", member.Name)
}

func TestParentsOfACommand(t *testing.T) {
	ctx := WithCause(t.Context(), "operator uid 0 on kvm-b, host.drain 5, guest.move 6 on kvm-a")
	assert.True(t, IsPartOf(ctx, api.KindHostDrain))
	assert.True(t, IsPartOf(ctx, api.KindGuestStart, api.KindGuestMove))
	assert.False(t, IsPartOf(ctx, api.KindGuestStart))
}

func TestOnlyALocalCommandIsTheDirectParent(t *testing.T) {
	for cause, want := range map[string]int64{
		"operator uid 0": 0,
		"operator uid 0 on kvm-b, guest.reboot 5":         5,
		"operator uid 0, guest.reboot 5 on kvm-b":         0,
		"operator uid 0, guest.reboot 5, guest.start 6":   6,
		"operator uid 0, guest.reboot 5, backup policy 7": 0,
	} {
		assert.Equal(t, want, CallerIn(cause).parentID, cause)
	}
}
