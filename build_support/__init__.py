"""What `setup.py` and the Makefile need to build kstore. It is not installed.

prerequisites  names what this machine lacks, before the build starts
tools          installs Python packages in the versions of constraints.txt, and renews that file
options        the options of Cython and of the C compiler
jobs           how many jobs fit on this machine
outputs        decides whether a built file is current
translation    from .pyx to .c
compilation    from .c to the modules
"""
