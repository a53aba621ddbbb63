"""Renders the network-config on standard input with each of cloud-init's renderers, below the directory in the argument."""
import os
import sys

import yaml
from cloudinit import util
from cloudinit.net import eni, netplan, network_manager, network_state, networkd

util.chownbyname = lambda *args: None  # to the user of systemd-networkd
netplan.netplan_api_write_yaml_file = lambda *args, **keywords: False  # it can ignore the target, as does an absolute netplan_path
config = yaml.safe_load(sys.stdin)
for module in eni, netplan, network_manager, networkd:
    renderer = module.Renderer({"postcmds": False, "features": [], "netplan_path": "netplan.yaml"})
    target = os.path.join(sys.argv[1], module.__name__.split(".")[-1])
    renderer.render_network_state(network_state.parse_net_config_data(config, renderer=renderer), target=target)
