package set

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

func TestPlanNamesTheGrantsOfChangedTags(t *testing.T) {
	grants := []api.Grant{
		{Group: "qa", Tag: "test", Role: api.RoleOperator},
		{Group: "help", Tag: "web", Role: api.RoleConsole},
		{Group: "ops", Tag: "prod", Role: api.RoleOperator},
		{Group: "dba", Tag: "db", Role: api.RoleOperator},
	}
	var d command.Description

	describeGrants(&d, command.GuestObject("vm1", ""), grants, []string{"test", "web"}, []string{"prod", "web"})

	assert.Equal(t, []api.PlannedChange{
		{Object: "guest vm1", Property: "role of group qa by tag test", From: api.RoleOperator},
		{Object: "guest vm1", Property: "role of group ops by tag prod", To: api.RoleOperator},
	}, d.Changes)
}

func TestPlanWarnsOfWhatWaitsForAReboot(t *testing.T) {
	const gibibyte = 1 << 30
	predict := func(wanted, reached int64) (warnings []api.Warning) {
		const guest = "<domain><memory unit='GiB'>%d</memory><description>%s</description></domain>"
		plan := setPlan{Guest: "vm1", Grow: api.GuestSize{Memory: wanted * gibibyte}, reached: api.GuestSize{Memory: reached * gibibyte}}
		plan.status = fmt.Appendf(nil, "<domstatus>"+guest+"</domstatus>", 2, "old")
		plan.after = fmt.Appendf(nil, guest, wanted, "new")
		require.NoError(t, predictPending(api.CollectWarnings(t.Context(), &warnings), plan))
		return warnings
	}

	assert.Empty(t, predict(4, 4))
	shrinking := predict(1, 2)
	require.Len(t, shrinking, 1)
	assert.Equal(t, "pending until 'virtlvm guest reboot vm1': memory: 1024 MiB instead of 2048 MiB", shrinking[0].Message)
}
