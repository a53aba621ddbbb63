package set

import (
	"reflect"
	"strings"

	"virtlvm/internal/api"
)

// request is the arguments of the command. Its methods classify them, from the narrowest class to the widest. A list counts even
// if it is empty, as that of a client which has found no difference.
type request api.GuestSetArgs

// changesOnlyLimits also holds for the other options of the interface that gets a limit.
func (r request) changesOnlyLimits() bool {
	limits := request{Guest: r.Guest, LimitChange: r.LimitChange}
	if strings.Contains(r.Network, "limit=") {
		limits.Network = r.Network
		limits.Interface = r.Interface
	}
	return reflect.DeepEqual(r, limits)
}

func (r request) changesInterfaces() bool {
	changesOne := r.Network != "" || r.Interface != ""
	return changesOne || r.AddNetworks != nil || r.RemoveNetworks != nil
}

// dependsOnHosts is true for what each host that may run the guest must provide.
func (r request) dependsOnHosts() bool {
	changesSize := r.CPUs != 0 || r.Memory != 0
	changesRoom := r.MaxCPUs != 0 || r.MaxMemory != 0
	changesCPU := r.CPU != "" || r.HasCPUWeight()
	return changesSize || changesRoom || changesCPU || r.changesInterfaces()
}

// conflictsWithSavedImage is true for what the guest would lose by resuming from a managed-save image.
func (r request) conflictsWithSavedImage() bool {
	changesDevices := r.AddCDROM || r.TuneDisks || r.PanicDevice != nil
	changesTexts := r.Boot != nil || r.Description != nil
	changesLimits := r.LimitChange != api.LimitChange{}
	return r.dependsOnHosts() || changesDevices || changesTexts || changesLimits
}

func (r request) changesDefinition() bool {
	return r.conflictsWithSavedImage() || r.AddTags != nil || r.RemoveTags != nil
}

func (r request) changesSeed() bool { return r.SeedChange != api.SeedChange{} }

func (r request) changesRules() bool { return r.RuleChange != api.RuleChange{} }

func (r request) changesRecord() bool { return r.Protect != nil || r.Freeze != nil || r.changesRules() }

func (r request) isEmpty() bool {
	return !r.changesDefinition() && !r.changesSeed() && !r.changesRecord() && !r.UpdateBootKeys
}
