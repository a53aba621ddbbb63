# Updates and reboots the hosts of the group kvm one at a time, while the guests keep running.
# See 'Update all hosts' in /usr/share/doc/virtlvm/how-to/upgrade.md.
- name: Prepare all hosts
  hosts: kvm
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    # Optional: virtlvm itself copies the secrets of registered guests. These tasks replace the values that the hosts have.
    - name: Define the libvirt secrets
      ansible.builtin.shell:
        cmd: virsh secret-dumpxml {{ item.uuid | quote }} || virsh secret-define /dev/stdin
        stdin: <secret ephemeral='no' private='yes'><uuid>{{ item.uuid | e }}</uuid></secret>
      loop: "{{ libvirt_secrets | default([]) }}"
      no_log: true
      tags: secrets

    - name: Set their values
      ansible.builtin.command:
        argv: [virsh, secret-set-value, "{{ item.uuid }}", --file, /dev/stdin, --plain]
        stdin: "{{ item.value }}"
        stdin_add_newline: false
      loop: "{{ libvirt_secrets | default([]) }}"
      no_log: true
      tags: secrets

    - name: Check the host
      ansible.builtin.command: virtlvm check
      changed_when: false

- name: Update one host at a time
  hosts: kvm
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  vars:
    upgrade: apt-get update && DEBIAN_FRONTEND=noninteractive apt-get -y -o Dpkg::Options::=--force-confold dist-upgrade
  tasks:
    - name: Migrate its guests away
      ansible.builtin.command: virtlvm host drain localhost

    - name: Upgrade the packages
      ansible.builtin.shell: "{{ upgrade }}"

    - name: Reboot
      ansible.builtin.reboot:
        reboot_timeout: 1800

    - name: Wait until it has joined the cluster
      ansible.builtin.command: virtlvm check
      register: check
      until: check.rc == 0
      retries: 40
      delay: 15
      changed_when: false

    - name: Migrate its guests back
      ansible.builtin.command: virtlvm host restore localhost
      register: restore
      until: restore.rc == 0 # the other hosts can take a moment to notice its return
      retries: 3
      delay: 20
