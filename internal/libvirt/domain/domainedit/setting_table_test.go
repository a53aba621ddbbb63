package domainedit

import (
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestEveryArgumentOfGuestSetHasARow(t *testing.T) {
	assert.Empty(t, Requested(api.GuestSetArgs{Guest: "vm1"}))

	for _, field := range reflect.VisibleFields(reflect.TypeFor[api.GuestSetArgs]()) {
		if field.Anonymous || field.Name == "Guest" {
			continue
		}
		var args api.GuestSetArgs
		specify(reflect.ValueOf(&args).Elem().FieldByIndex(field.Index))
		assert.Len(t, Requested(args), 1, "GuestSetArgs.%s needs exactly one row in settingTable", field.Name)
	}
}

// specify gives an argument a value other than zero.
func specify(v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("x")
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 0, 0))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	default:
		v.SetInt(1)
	}
}

func TestPlansListTheSettingsBySection(t *testing.T) {
	nic := api.GuestInterface{MAC: "52:54:00:00:00:01", Network: "lan"}
	settings := api.GuestSettings{
		CPUs: 2, MaxCPUs: 4, CPUWeight: 50, CPU: "EPYC", TPM: true, Tags: []string{"a", "b"}, Boot: []string{"vda", "sda"},
		PanicDevice: true, Description: "web", Interfaces: []api.GuestInterface{nic},
	}
	initial := []Change{
		{"CPUs", "", "2"},
		{"maximum CPUs", "", "4"},
		{"CPU weight", "", "50"},
		{"CPU model", "", "EPYC"},
		{"TPM", "", "yes"},
		{"tags", "", "a, b"},
	}
	others := []Change{
		{"boot order", "", "vda, sda"}, {"panic device", "", "yes"}, {"description", "", "web"}, {"interface " + nic.MAC, "", "lan"},
	}

	assert.Equal(t, initial, InitialSettings(settings))
	assert.Equal(t, slices.Concat(initial, others), Changes(api.GuestSettings{}, settings))
	assert.Empty(t, Changes(settings, settings))
}

func TestDifferencesInSelectsSettings(t *testing.T) {
	before := "<domain><vcpu>1</vcpu><os><boot dev='hd'/></os></domain>"
	after := "<domain><vcpu>2</vcpu><os><boot dev='cdrom'/></os></domain>"

	pending, err := DifferencesIn([]byte(before), []byte(after), func(s Setting) bool { return !s.AppliesLive })

	require.NoError(t, err)
	assert.Equal(t, []string{"boot order: cdrom instead of disk"}, pending)
}

func TestPendingHasEachKindOnce(t *testing.T) {
	const running = "<domain><vcpu>1</vcpu><memory>1048576</memory></domain>"
	const nic = "<devices><interface type='network'><mac address='52:54:00:00:00:01'/><source network='lan'/></interface></devices>"
	for definition, want := range map[string][]string{
		"<vcpu>1</vcpu><memory>1048576</memory>":                                nil,
		"<vcpu>2</vcpu><memory>2097152</memory>":                                {api.PendingSize},
		"<vcpu>1</vcpu><memory>1048576</memory>" + nic:                          {api.PendingInterface},
		"<vcpu>1</vcpu><memory>1048576</memory><description>CPUs</description>": {api.PendingOther},
		"<vcpu>2</vcpu><memory>1048576</memory>" + nic:                          {api.PendingSize, api.PendingInterface},
	} {
		_, kinds, err := Pending([]byte(running), []byte("<domain>"+definition+"</domain>"))
		require.NoError(t, err)
		assert.Equal(t, want, kinds, definition)
	}
}
