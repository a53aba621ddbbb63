package cli

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/version"
	"virtlvm/internal/client"
)

// versions is the JSON of `version`.
type versions struct {
	Client api.Version  `json:"client"`
	Daemon *api.Version `json:"daemon"`          // null when it cannot be reached
	Error  string       `json:"error,omitempty"` // why it is unreachable
}

func (p *program) versionCommand() *cli.Command {
	return spec{
		name:    "version",
		summary: "Show the client and daemon versions",
		text:    "Shows the version of this program and of the daemon. An unreachable daemon is reported but is not an error.",
		example: "virtlvm version --json",
		run: func(c *cli.Context, _ []string) error {
			v := versions{Client: api.Version{
				Version: version.Version, Commit: version.Commit,
				ProtocolMajor: api.ProtocolMajor, ProtocolMinor: api.ProtocolMinor,
			}}
			daemon, err := ask(c, quick, (*client.Client).Version)
			switch {
			case api.KindOf(err) == api.KindBadRequest:
				return err
			case err != nil:
				v.Error = err.Error()
			default:
				v.Daemon = &daemon
			}
			return show(p, c, v, p.versions)
		},
	}.command()
}

func (p *program) versions(v versions) error {
	p.field("virtlvm", fmt.Sprintf("%s (%s), protocol %d.%d", v.Client.Version, v.Client.Commit, v.Client.ProtocolMajor, v.Client.ProtocolMinor))
	if v.Daemon == nil {
		p.field("virtlvmd", "unknown; "+v.Error)
		return nil
	}
	p.field("virtlvmd", fmt.Sprintf("%s (%s), protocol %d.%d, schema %d", v.Daemon.Version, v.Daemon.Commit, v.Daemon.ProtocolMajor, v.Daemon.ProtocolMinor, v.Daemon.Schema))
	return nil
}
