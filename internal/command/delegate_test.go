package command

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestDelegateSurvivesItsCause(t *testing.T) {
	const uid = 987654
	want := api.Delegate{Groups: []string{"red", `EXAMPLE\web team, on call (a/b) for x`}, Guest: "5f0c7b8e-3f0e-4a52-9c0b-2f6d1a7e9b41"}
	for _, name := range []string{"", "ann", "ann in admins for x"} {
		local := DelegateCause(uid, name, want)
		assert.False(t, Command{Cause: local}.IsChild(), local)
		assert.True(t, IsFromDelegate(local, uid), local)
		assert.False(t, IsFromDelegate(local, uid+1), local)
		assert.False(t, IsFromDelegate(causeFrom("kvm-b", local), uid), "that is another host's user")

		for _, cause := range []string{local, causeFrom("kvm-b", local), local + ", guest.reboot 5"} {
			got, isDelegated := DelegateOf(WithCause(t.Context(), cause))
			assert.True(t, isDelegated, cause)
			assert.Equal(t, want, got, cause)
		}
		_, isDelegated := DelegateOf(WithCause(WithDelegate(t.Context(), want), UserCause(uid, name)))
		assert.False(t, isDelegated, name)
	}
}
