"""Runs random sequences of steps on Flotilla and on an original broker, and compares what their clients observe.

    exemptions.py   what may differ
    session.py      the interface that each protocol implements
    faults.py       Flotilla's nodes and their failures
    sequences.py    running, repeating and shrinking a sequence
    competing.py    fixed scenarios with several waiting consumers
    command.py      the command line
"""
