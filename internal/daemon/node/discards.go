package node

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/task"
	"virtlvm/internal/service/discards"
)

// Discards finds the guests with harmful discard settings.
func (n *Node) Discards() discards.Host {
	return discards.Host{Deps: n.Deps, LiveHosts: n.LiveHosts}
}

// removeDiscards runs the DiscardRemover.
func (n *Node) removeDiscards() func(context.Context) {
	return task.Delay(discards.Settle, task.Repeat(n.DiscardRemover().Pass, nil))
}

// DiscardRemover removes those settings from registered guests.
func (n *Node) DiscardRemover() *discards.Remover {
	return &discards.Remover{
		Host:   n.Discards(),
		Uptime: n.Uptime,
		Event:  func(guest, text string) { n.Engine.Health.Event(api.EventGuest, guest, text) },
	}
}
