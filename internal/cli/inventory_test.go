package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestInventory(t *testing.T) {
	t.Parallel()
	var warnings strings.Builder
	doc, err := json.Marshal(inventory(api.ClusterGuests{Unreachable: []string{"kvm-c"}, Guests: []api.ClusterGuest{
		{Name: "db", UUID: "1", State: api.GuestShutOff, Tags: []string{"env-prod", "env=prod"}},
		{Name: "web", UUID: "2", State: "running", Host: "kvm-a", Tags: []string{"env=prod"}},
		{Name: "{{ lookup('pipe', 'id') }}", UUID: "3"},
		{Name: api.TestGuestPrefix + "db", UUID: "4"},
	}}, []api.GuestResources{{UUID: "2", MACs: []string{"own"}, Addresses: []api.GuestAddress{
		{Address: "172.17.0.1", MAC: "docker0"}, {Address: "2001:db8::5", MAC: "own"}, {Address: "192.0.2.5", MAC: "own"},
	}}}, &warnings))
	require.NoError(t, err)
	assert.JSONEq(t, `{
		"virtlvm_guests": {"hosts": ["db", "web"]}, "virtlvm_running": {"hosts": ["web"]}, "tag_env_prod": {"hosts": ["db", "web"]},
		"_meta": {"hostvars": {
			"db": {"virtlvm_addresses": [], "virtlvm_host": "", "virtlvm_state": "shut off", "virtlvm_tags": ["env-prod", "env=prod"],
				"virtlvm_uuid": "1"},
			"web": {"ansible_host": "192.0.2.5", "virtlvm_addresses": ["192.0.2.5", "2001:db8::5"], "virtlvm_host": "kvm-a",
				"virtlvm_state": "running", "virtlvm_tags": ["env=prod"], "virtlvm_uuid": "2"}}}}`, string(doc))
	assert.Regexp(t, `(?s)guests of kvm-c.*omitted guest "\{\{`, warnings.String())
}
