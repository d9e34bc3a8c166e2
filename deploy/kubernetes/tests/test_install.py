"""Installing the chart."""

import re

import pytest
from harness.load import LoadFactory, connect
from harness.manual import Manual
from harness.release import Release


@pytest.mark.ci
def test_install_and_the_commands_of_the_notes(manual: Manual, release: Release, load: LoadFactory) -> None:
    # The manual's commands must create and select the namespace themselves.
    release.sh("kubectl delete namespace coordination; kubectl config set-context --current --namespace=default")
    output = manual.run("Install")
    assert release.voters() == [1, 2, 3]

    with load() as writes:
        commands = re.findall(r"^ +(kubectl .*)$", output, re.MULTILINE)
        # The notes' commands work from any namespace.
        release.sh(
            "kubectl config view --raw >default.kubeconfig; kubectl --kubeconfig=default.kubeconfig config unset contexts.test.namespace"
        )
        printed = "".join(release.sh(command, env={"KUBECONFIG": "default.kubeconfig"}) for command in commands)
        assert writes.path[1:] in printed, "no command of the notes lists the znodes"

        announced = re.search(r"clients to (\S+), port (\d+)", output)
        assert announced, "the notes name no address for clients"
        with connect(":".join(announced.groups())) as client:
            client.sync(writes.path)
            assert client.exists(writes.path)


def test_an_installation_with_a_wrong_image_is_repaired(manual: Manual, release: Release) -> None:
    release.add_super_user()
    release.install("--set config.reconfigEnabled=true,image.tag=missing,image.pullPolicy=Never", wait=False)
    manual.run("Without a quorum", replace={"--no-hooks": "--no-hooks --set image.tag="})
    release.wait_for_rollout()
    assert release.voters() == [1, 2, 3]
