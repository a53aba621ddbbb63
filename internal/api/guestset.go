package api

import (
	"fmt"
	"strings"
	"unicode"
)

// Command types that change and restart a guest.
const (
	KindGuestSet    = "guest.set"    // GuestSetArgs -> GuestSetResult
	KindGuestReboot = "guest.reboot" // StopArgs -> StartResult
)

// RouteGuestSettings returns the GuestSettings of the guest in the query parameter "guest".
const RouteGuestSettings = "/v1/guests/settings"

// GuestSetArgs changes the definition of a guest on all hosts, and the running guest as far as libvirt can. What is absent
// stays as it is.
type GuestSetArgs struct {
	Guest  string `json:"guest"`
	CPUs   int    `json:"cpus,omitempty"`   // number of virtual CPUs
	Memory int64  `json:"memory,omitempty"` // bytes
	// The number of CPUs that the guest can grow to while it runs, from its next start on. Its present size leaves no room.
	MaxCPUs   int   `json:"max_cpus,omitempty"`
	MaxMemory int64 `json:"max_memory,omitempty"` // bytes; see max_cpus
	// A CPU model, "best", "host-model" or "host-passthrough", then any of ",+FEATURE" and ",-FEATURE".
	CPU string `json:"cpu,omitempty"`
	// Each is "disk", "cdrom", "network", the target of a drive, or a MAC address.
	Boot        []string `json:"boot,omitempty"`
	Description *string  `json:"description,omitempty"`
	// The new connection of an interface: "NETWORK", then any of ",vlan=", ",trunk=", ",portgroup=", ",model=", ",mac=", ",link="
	// and ",limit=".
	Network string `json:"network,omitempty"`
	// The MAC address or present network of the interface that `network` changes; by default the only one.
	Interface      string   `json:"interface,omitempty"`
	AddNetworks    []string `json:"add_networks,omitempty"`    // each like `network`; skipped if the guest has such an interface
	RemoveNetworks []string `json:"remove_networks,omitempty"` // each like `interface`
	AddCDROM       bool     `json:"add_cdrom,omitempty"`       // skipped if it has an empty CD drive besides that of a new guest
	TuneDisks      bool     `json:"tune_disks,omitempty"`      // add the disk settings of a new guest
	Protect        *bool    `json:"protect,omitempty"`         // refuse the deletion of the guest and its volumes
	PanicDevice    *bool    `json:"panic_device,omitempty"`    // let the guest report a crash of its operating system
	Freeze         *bool    `json:"freeze,omitempty"`          // let backups and snapshots freeze its file systems, as they do by default
	AddTags        []string `json:"add_tags,omitempty"`
	RemoveTags     []string `json:"remove_tags,omitempty"`
	// Add Microsoft's Secure Boot certificates of 2023 to a stopped guest. With a TPM, the plan has a loss.
	UpdateBootKeys bool `json:"update_boot_keys,omitempty"`
	LimitChange
	RuleChange
	SeedChange
}

// SeedChange replaces parts of a guest's cloud-init seed. An empty value removes that part. A guest gets new keys and addresses at its
// next boot, and repeats nothing else of its first one, unless the request has user_data.
type SeedChange struct {
	SSHKeys *[]string `json:"ssh_keys,omitempty"` // all public keys for cloud-init
	// Content of cloud-init's user-data; confidential. If any part of the seed changes, cloud-init then runs as on a new machine.
	UserData      *string `json:"user_data,omitempty"`
	NetworkConfig *string `json:"network_config,omitempty"` // content of cloud-init's network-config; confidential
	AddressChange
}

// AddressChange replaces parts of the Addressing of a guest, or its network-config.
type AddressChange struct {
	IPs      *[]string `json:"ips,omitempty"`      // all its addresses, as in guest.create; not empty
	Gateways *[]string `json:"gateways,omitempty"` // by default the present ones that its addresses can reach
	DNS      *[]string `json:"dns,omitempty"`      // by default the present ones, unless it changes to DHCP
}

// What a changed seed does to a guest, with and without SeedChange.UserData.
const (
	SeedEffect = "at its next boot, cloud-init runs as on a new machine: it replaces the SSH host keys, sets the host name, " +
		"network and passwords, adds users and keys but removes none, and repeats the whole user-data, including fs_setup and disk_setup"
	SeedUpdateEffect = "at its next boot, cloud-init applies any new keys or network configuration, and repeats nothing else"
)

// SeedAddresses is what the cloud-init seed of a guest gives to one interface.
type SeedAddresses struct {
	MAC string `json:"mac"`
	Addressing
}

// CheckDescription refuses what a definition cannot store.
func CheckDescription(text string) error {
	const longest = 8 << 10
	invalid := func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' || r == 0xfffe || r == 0xffff }
	if len(text) > longest || strings.ContainsFunc(text, invalid) {
		return Errorf(KindBadRequest, "the description must be text of at most %d bytes, without control characters", longest)
	}
	return nil
}

// GuestSetResult is the result of guest.set.
type GuestSetResult struct {
	Guest   string   `json:"guest"`
	Changes []string `json:"changes,omitempty"` // absent if the guest already had the settings
	Pending []string `json:"pending,omitempty"` // see GuestSettings
}

// GuestSettings describes the definition of a guest.
type GuestSettings struct {
	CPUs        int              `json:"cpus"`           // number of virtual CPUs
	Memory      int64            `json:"memory"`         // bytes
	CPU         string           `json:"cpu,omitempty"`  // the model or mode
	Boot        []string         `json:"boot,omitempty"` // as in GuestSetArgs
	Description string           `json:"description,omitempty"`
	Tags        []string         `json:"tags,omitempty"` // sorted
	Interfaces  []GuestInterface `json:"interfaces,omitempty"`
	CDDrives    []string         `json:"cd_drives,omitempty"` // targets
	Protected   bool             `json:"protected"`
	PanicDevice bool             `json:"panic_device,omitempty"`
	NoFreeze    bool             `json:"no_freeze,omitempty"` // backups and snapshots do not freeze its file systems
	Machine     string           `json:"machine,omitempty"`   // such as "pc-q35-7.2"
	UEFI        bool             `json:"uefi,omitempty"`
	TPM         bool             `json:"tpm,omitempty"`
	// The number of CPUs that it can grow to while it runs; absent if it has no room.
	MaxCPUs   int   `json:"max_cpus,omitempty"`
	MaxMemory int64 `json:"max_memory,omitempty"` // bytes; see max_cpus
	// Addresses are those from the argument ips. Those of a network-config are confidential.
	Addresses []SeedAddresses `json:"addresses,omitempty"`
	// DiskLimit is the budget that its disks share.
	DiskLimit DiskLimit `json:"disk_limit,omitzero"`
	CPUWeight int       `json:"cpu_weight,omitempty"` // absent for the default
	// OtherLimits says in words what only virsh can set, and which disks do not have exactly disk_limit.
	OtherLimits []string `json:"other_limits,omitempty"`
	// Online is what its operating system uses, according to its agent. It is present only if the guest has grown since its start.
	Online GuestSize `json:"online,omitzero"`
	// Pending says in words how the definition differs from the running guest, which gets it at its next start.
	Pending []string `json:"pending,omitempty"`
	// PendingKinds has each kind of the pending changes once: "size" (CPUs or memory), "interface" or "other". Later releases may
	// add kinds. Release 0.6.0 reports none.
	PendingKinds []string `json:"pending_kinds,omitempty"`
	// The state of its guest agent, one of "connected", "disconnected". Absent unless its CPUs are running.
	Agent string `json:"agent,omitempty"`
}

// Values of GuestSettings.PendingKinds.
const (
	PendingSize      = "size"
	PendingInterface = "interface"
	PendingOther     = "other"
)

// Values of GuestSettings.Agent.
const (
	AgentConnected    = "connected"
	AgentDisconnected = "disconnected"
)

// GuestInterface is a network interface.
type GuestInterface struct {
	MAC       string `json:"mac"`
	Network   string `json:"network"` // a libvirt network, a bridge or another host interface
	Model     string `json:"model,omitempty"`
	VLAN      int    `json:"vlan,omitempty"`  // of the frames that the guest sees untagged
	Trunk     []int  `json:"trunk,omitempty"` // the VLANs that the guest sees tagged
	PortGroup string `json:"port_group,omitempty"`
	Down      bool   `json:"down,omitempty"`
	Limit     int64  `json:"limit,omitempty"` // bytes per second, in each direction
}

// Segment returns the options of --network that select a part of the network, each after a comma.
func (i GuestInterface) Segment() (text string) {
	if i.VLAN != 0 {
		text = fmt.Sprint(",vlan=", i.VLAN)
	}
	if len(i.Trunk) > 0 {
		text += ",trunk=" + strings.ReplaceAll(strings.Trim(fmt.Sprint(i.Trunk), "[]"), " ", ":")
	}
	if i.PortGroup != "" {
		text += ",portgroup=" + i.PortGroup
	}
	return text
}

// String describes the interface without its address.
func (i GuestInterface) String() string {
	text := i.Network + i.Segment()
	if i.Model != "" {
		text += ",model=" + i.Model
	}
	if i.Down {
		text += ",link=down"
	}
	if i.Limit != 0 {
		text += ",limit=" + FormatLimit(i.Limit)
	}
	return text
}
