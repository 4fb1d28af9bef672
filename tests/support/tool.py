"""Runs the command-line tool. `program` is looked up on the PATH, and further keyword arguments go to subprocess.run."""
import subprocess


def flotilla(*arguments, program="flotilla", **options):
    """Returns the standard output. The error output goes to that of the test, and a failure raises CalledProcessError."""
    return subprocess.run([program, *arguments], check=True, stdout=subprocess.PIPE, text=True, **options).stdout


def run_tool(*arguments, status=0, program="flotilla", error=AssertionError, **options):
    """Returns the CompletedProcess with both outputs. Raises error(text) unless the exit status is `status`; None accepts any."""
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True, **options}
    result = subprocess.run([program, *arguments], **options)
    if status is not None and result.returncode != status:
        command = " ".join(map(str, arguments))
        raise error(f"flotilla {command}: status {result.returncode} instead of {status}: {result.stderr or result.stdout}")
    return result


def local_environment(directory, env=None):
    """Returns `env`, or this process's environment, with the variables that `flotilla local env` sets for a cluster."""
    script = flotilla("local", "env", "--dir", directory, env=env) + "env -0"
    variables = subprocess.check_output(["sh", "-c", script], env=env, text=True).split("\0")
    return dict(variable.split("=", 1) for variable in variables if variable)
