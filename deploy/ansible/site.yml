---
# Deploys, upgrades or reconfigures an ensemble. docs/guides/deploy-a-tuned-cluster.md has an inventory.
- name: Deploy Ringkeeper
  hosts: "{{ ringkeeper_group | default('ringkeeper') }}"
  become: true
  gather_facts: false
  roles:
    - ringkeeper
