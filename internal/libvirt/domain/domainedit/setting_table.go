package domainedit

import (
	"strconv"
	"strings"

	"virtlvm/internal/api"
)

// Setting is a row of the table of guest settings, from which guest.set classifies its arguments, and plans and results list what
// changes.
type Setting struct {
	// Name is that in plans and results. It is empty for a setting that is described elsewhere.
	Name string
	// IsRequested reports whether guest.set is to change it. A list counts even if it is empty, as that of a client which has found no
	// difference. It is nil for a setting without an argument.
	IsRequested func(api.GuestSetArgs) bool
	Store       Store
	// AppliesLive is set if a running guest gets it without a reboot, as far as it has room for it.
	AppliesLive bool
	// ConflictsWithSavedMemory is set if the guest would lose it by resuming from a managed-save image.
	ConflictsWithSavedMemory bool
	// DependsOnHosts is set if each host that may run the guest must provide it.
	DependsOnHosts bool
	// IsLimit is set if it only throttles the guest, which is harmless during a copy of the disks.
	IsLimit bool

	section section
	// pendingKind is its value in api.GuestSettings.PendingKinds, or empty for api.PendingOther.
	pendingKind string
	// read returns the value in words, or "" for none. It is all that a plain setting needs in order to be listed.
	read func(api.GuestSettings) string
	// inPlan and inResult replace read in one of the lists.
	inPlan   func(name string, from, to api.GuestSettings) []Change
	inResult func(c *comparison, name string)
}

// Store is where a setting is kept.
type Store int

// The stores.
const (
	InDefinition Store = iota
	InSeed
	InRules
	InRecord
	InVariables // of UEFI
)

// section orders the settings in a plan.
type section int

const (
	sectionSize section = iota
	sectionLimits
	sectionPlatform // the last one in the plan of a new guest
	sectionDevices
	sectionDescription
	sectionNetwork
)

// The names of the settings that a running guest gets only as far as it has room.
const (
	SettingCPUs   = "CPUs"
	SettingMemory = "memory"
)

// settingTable is in the order of results, which stored plans contain.
var settingTable = []Setting{
	{
		Name: SettingCPUs, AppliesLive: true, ConflictsWithSavedMemory: true, DependsOnHosts: true, section: sectionSize,
		pendingKind: api.PendingSize,
		IsRequested: func(a api.GuestSetArgs) bool { return a.CPUs != 0 },
		read:        func(s api.GuestSettings) string { return unlessZero(s.CPUs, strconv.Itoa) },
	},
	{
		Name: SettingMemory, AppliesLive: true, ConflictsWithSavedMemory: true, DependsOnHosts: true, section: sectionSize,
		pendingKind: api.PendingSize,
		IsRequested: func(a api.GuestSetArgs) bool { return a.Memory != 0 },
		read:        func(s api.GuestSettings) string { return unlessZero(s.Memory, api.FormatSize) },
		inResult:    (*comparison).memory,
	},
	{
		Name: "maximum CPUs", ConflictsWithSavedMemory: true, DependsOnHosts: true, section: sectionSize,
		pendingKind: api.PendingSize,
		IsRequested: func(a api.GuestSetArgs) bool { return a.MaxCPUs != 0 },
		inPlan:      maxCPUChanges,
		inResult:    (*comparison).maxCPUs,
	},
	{
		Name: "maximum memory", ConflictsWithSavedMemory: true, DependsOnHosts: true, section: sectionSize,
		pendingKind: api.PendingSize,
		IsRequested: func(a api.GuestSetArgs) bool { return a.MaxMemory != 0 },
		inPlan:      maxMemoryChanges,
		inResult:    (*comparison).maxMemory,
	},
	{Name: "CPU topology", inResult: (*comparison).topology},
	{Name: "NUMA cells", inResult: (*comparison).cells},
	{Name: "current memory", pendingKind: api.PendingSize, inResult: (*comparison).balloon},
	{
		Name: "CPU model", ConflictsWithSavedMemory: true, DependsOnHosts: true, section: sectionPlatform,
		IsRequested: func(a api.GuestSetArgs) bool { return a.CPU != "" },
		read:        func(s api.GuestSettings) string { return s.CPU },
		inResult:    (*comparison).cpuModel,
	},
	{Name: "machine type", section: sectionPlatform, read: func(s api.GuestSettings) string { return s.Machine }, inResult: unlisted},
	{Name: "UEFI", section: sectionPlatform, read: func(s api.GuestSettings) string { return yesIf(s.UEFI) }, inResult: unlisted},
	{Name: "TPM", section: sectionPlatform, read: func(s api.GuestSettings) string { return yesIf(s.TPM) }, inResult: unlisted},
	{
		Name: "tags", AppliesLive: true, section: sectionPlatform,
		IsRequested: func(a api.GuestSetArgs) bool { return a.AddTags != nil || a.RemoveTags != nil },
		read:        func(s api.GuestSettings) string { return strings.Join(s.Tags, ", ") },
		inResult:    unlisted, // they are never pending
	},
	{
		Name: "boot order", ConflictsWithSavedMemory: true, section: sectionDevices,
		IsRequested: func(a api.GuestSetArgs) bool { return a.Boot != nil },
		read:        func(s api.GuestSettings) string { return strings.Join(s.Boot, ", ") },
		inResult:    func(c *comparison, name string) { c.differInList(name, c.from.Boot, c.to.Boot) },
	},
	{
		Name: "description", AppliesLive: true, ConflictsWithSavedMemory: true, section: sectionDescription,
		IsRequested: func(a api.GuestSetArgs) bool { return a.Description != nil },
		read:        func(s api.GuestSettings) string { return s.Description },
		inResult:    (*comparison).description,
	},
	{
		Name: "CD drives", ConflictsWithSavedMemory: true, section: sectionDevices,
		IsRequested: func(a api.GuestSetArgs) bool { return a.AddCDROM },
		read:        func(s api.GuestSettings) string { return strings.Join(s.CDDrives, ", ") },
		inResult:    func(c *comparison, name string) { c.differInList(name, c.from.CDDrives, c.to.CDDrives) },
	},
	{
		Name: "panic device", ConflictsWithSavedMemory: true, section: sectionDevices,
		IsRequested: func(a api.GuestSetArgs) bool { return a.PanicDevice != nil },
		read:        func(s api.GuestSettings) string { return yesIf(s.PanicDevice) },
		inResult:    func(c *comparison, name string) { c.differ(name, panicSetting(c.old), panicSetting(c.wanted)) },
	},
	{
		Name: "interface", AppliesLive: true, ConflictsWithSavedMemory: true, DependsOnHosts: true, section: sectionNetwork,
		pendingKind: api.PendingInterface,
		IsRequested: changesInterfaces,
		inPlan:      interfaceChanges,
		inResult:    (*comparison).interfaces,
	},
	{
		Name: "settings of disk", ConflictsWithSavedMemory: true,
		IsRequested: func(a api.GuestSetArgs) bool { return a.TuneDisks },
		inResult:    (*comparison).tuning,
	},
	{
		Name: "disk limit", AppliesLive: true, ConflictsWithSavedMemory: true, IsLimit: true, section: sectionLimits,
		IsRequested: func(a api.GuestSetArgs) bool { return a.DiskLimit != nil },
		read:        func(s api.GuestSettings) string { return s.DiskLimit.String() },
		inResult:    func(c *comparison, _ string) { c.texts = append(c.texts, diskLimitDifferences(c.old, c.wanted)...) },
	},
	{
		Name: "CPU weight", AppliesLive: true, ConflictsWithSavedMemory: true, DependsOnHosts: true, IsLimit: true, section: sectionLimits,
		IsRequested: func(a api.GuestSetArgs) bool { return a.CPUWeight != nil },
		read:        func(s api.GuestSettings) string { return unlessZero(s.CPUWeight, strconv.Itoa) },
		inResult:    (*comparison).cpuWeight,
	},
	{
		Name: "other limits", section: sectionLimits,
		read:     func(s api.GuestSettings) string { return strings.Join(s.OtherLimits, "; ") },
		inResult: (*comparison).otherLimits,
	},

	{Store: InSeed, IsRequested: func(a api.GuestSetArgs) bool { return a.SeedChange != api.SeedChange{} }},
	{Store: InRules, IsRequested: func(a api.GuestSetArgs) bool { return a.RuleChange != api.RuleChange{} }},
	{Store: InRecord, IsRequested: func(a api.GuestSetArgs) bool { return a.Protect != nil || a.Freeze != nil }},
	{Store: InVariables, IsRequested: func(a api.GuestSetArgs) bool { return a.UpdateBootKeys }},
}

// Requested returns the settings that some arguments concern.
func Requested(args api.GuestSetArgs) (all []Setting) {
	for _, setting := range settingTable {
		if setting.IsRequested != nil && setting.IsRequested(args) {
			all = append(all, setting)
		}
	}
	return all
}

func changesInterfaces(a api.GuestSetArgs) bool {
	changesOne := a.Network != "" || a.Interface != ""
	return changesOne || a.AddNetworks != nil || a.RemoveNetworks != nil
}

func unlessZero[T int | int64](n T, format func(T) string) string {
	if n == 0 {
		return ""
	}
	return format(n)
}

func yesIf(is bool) string {
	if is {
		return "yes"
	}
	return ""
}
