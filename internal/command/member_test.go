package command

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/account"
)

func TestIdentityOfAMember(t *testing.T) {
	const unused = 987654
	nobody, err := account.ByName(t.Context(), "nobody")
	require.NoError(t, err)
	for cause, want := range map[string]uint32{
		UserCause(unused, ""):                                       unused,
		UserCause(unused, "nobody") + ", guest.move 5":              unused,
		causeFrom("kvm-b", UserCause(unused, "nobody")):             nobody.UID,
		UserCause(unused, "nobody") + " on kvm-b, guest.move 5":     nobody.UID,
		causeFrom("kvm-b", UserCause(nobody.UID, "")):               nobodysID, // as 0.5.0 has stored it
		causeFrom("kvm-b", UserCause(nobody.UID, "no such person")): nobodysID,
		causeFrom("kvm-b", UserCause(unused, "root")):               nobodysID,
		"operator": nobodysID,
	} {
		ctx := WithCause(t.Context(), cause)
		member, isMember := MemberOf(ctx)
		require.True(t, isMember, cause)
		who, err := member.Account(ctx)
		require.NoError(t, err, cause)
		assert.Equal(t, want, who.UID, cause)
	}

	for _, cause := range []string{"operator uid 0 on kvm-b", "automatic restart"} {
		_, isMember := MemberOf(WithRoot(WithCause(t.Context(), cause), false))
		assert.False(t, isMember, cause)
	}
}

func TestRepeatedConfidentialArgumentIsNotStored(t *testing.T) {
	req := api.CommandRequest{Args: json.RawMessage(`{"user_data": "hunter2", "user_data": ""}`)}
	redact(t.Context(), &req)
	assert.JSONEq(t, `{"user_data": ""}`, string(req.Args))
}
