"""Runs in the guest, and has cloud-init apply the keys or the network configuration of the seed, and nothing else."""
import subprocess
import sys

from cloudinit import net, ssh_util, stages, util
from cloudinit.config import cc_ssh
from cloudinit.distros import ug_util
from cloudinit.net import eni


def keys(init):
    """Authorizes the keys as the module ssh does, which would also replace the host keys."""
    config = init.cfg
    if not util.get_cfg_option_bool(config, "allow_public_ssh_keys", True):
        return
    users, _ = ug_util.normalize_users_groups(config, init.distro)
    user, _ = ug_util.extract_default(users)
    disable_root = util.get_cfg_option_bool(config, "disable_root", True)
    root_options = util.get_cfg_option_str(config, "disable_root_opts", ssh_util.DISABLE_USER_OPTS)
    cc_ssh.apply_credentials(init.datasource.get_public_ssh_keys() or [], user, disable_root, root_options)


def network(init):
    """Replaces the configuration with which the network has already been started."""
    config, _ = init._find_networking_config()
    if config is None:  # the guest manages its network itself
        return
    # This fails, before anything is changed, after a reboot that has not given the guest its new MAC address yet.
    init.distro.networking.wait_for_physdevs(config)

    # Only ifupdown needs the previous configuration in order to remove its addresses.
    cards = list(net.get_interfaces_by_mac().values()) if eni.available() else []
    for card in cards:
        subprocess.call(["ifdown", card])
    try:
        init.is_new_instance = lambda: True
        init.apply_network_config(bring_up=True)
    finally:
        for card in cards:
            subprocess.call(["ifup", card])


cached = stages.Init(ds_deps=[])
cached.fetch(existing="trust")
{"keys": keys, "network": network}[sys.argv[1]](cached)
