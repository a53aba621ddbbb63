package bulk

import (
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
)

// Plan is the stored plan of a batch.
type Plan struct {
	Host     string `json:"host"`
	Parallel int    `json:"parallel"`
	api.MigrationOptions
	Moves []Move `json:"moves"` // sorted by stage
	// Timeout and Force are those of api.ShutdownArgs.
	Timeout int64    `json:"timeout,omitempty"`
	Force   bool     `json:"force,omitempty"`
	Notes   []string `json:"notes,omitempty"`
	// Boot is the ID of the boot that a drain is ending, within the Deadline.
	Boot     string        `json:"boot,omitempty"`
	Deadline time.Duration `json:"deadline,omitempty"`

	// previews is the token of the view that the previews of its moves share. A stored plan has none.
	previews string
}

// Move is one guest of a batch. Unless it has a destination or stops, it stays as it is, for the stated reason.
type Move struct {
	api.PlannedGuest
	UUID       string `json:"uuid"`
	Memory     int64  `json:"memory,omitempty"`    // bytes
	Huge       bool   `json:"huge,omitempty"`      // that memory consists of huge pages
	PageSize   int64  `json:"page_size,omitempty"` // of those, in bytes
	Persistent bool   `json:"persistent,omitempty"`
	// Temporary: a drain creates the definition on the destination, and a restore removes it again.
	Temporary bool `json:"temporary,omitempty"`
	Undefine  bool `json:"undefine,omitempty"`
	Stops     bool `json:"stops,omitempty"`
	// With names the other members of its keep-together group, whose rule the plan has applied.
	With []string `json:"with,omitempty"`
	// A stage begins when those before it have ended, and the Delay in seconds after each of their guests has passed.
	Stage int   `json:"stage,omitempty"`
	Delay int64 `json:"delay,omitempty"`
	// Starts are the guest's latest starts, and Listed is the time of its entry in the list of a cluster shutdown.
	Starts map[string]time.Time `json:"starts,omitempty"`
	Listed time.Time            `json:"listed,omitzero"`

	Retry  int            `json:"-"` // the number of earlier attempts
	result api.MoveResult // of its migration
}

// Planned reports whether the batch does anything with the guest.
func (m Move) Planned() bool { return m.To != "" || m.Stops }

// Take makes the result of a placement the guest's destination.
func (m *Move) Take(choice placement.Choice) {
	m.To = choice.Host
	m.Hosts = choice.Hosts
	m.Reason = choice.Reason()
}

// CommandPlan has the host as its target, so that its batches exclude each other.
func (p Plan) CommandPlan() (command.Plan, error) {
	target := command.GuestTarget("host "+p.Host, p.Host)
	plan := command.Plan{Targets: []command.Target{target}, Record: p, Backend: true, Once: true, Notes: p.Notes}
	for _, m := range p.Moves {
		plan.Guests = append(plan.Guests, m.PlannedGuest)
	}
	return plan, nil
}
