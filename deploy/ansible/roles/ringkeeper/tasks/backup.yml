---
# Turns the package's backup timer on or off.

- name: Let the backup write to its directory, which may be a new mount
  ansible.builtin.file:
    path: /var/backups/ringkeeper
    state: directory
    owner: ringkeeper
    group: ringkeeper
    mode: "0750"
  when: ringkeeper_backup | bool

- name: Enable or disable the backup timer
  ansible.builtin.systemd:
    name: ringkeeper-backup.timer
    enabled: "{{ ringkeeper_backup | bool }}"
    state: "{{ 'started' if ringkeeper_backup | bool else 'stopped' }}"
