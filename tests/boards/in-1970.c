/* in-1970 COMMAND...: runs COMMAND and its descendants with a wall clock that starts at 1970-01-01, as on a board whose
 * battery is empty. Linux has no namespace for that clock, and a static binary cannot load libfaketime. So this hides the vDSO
 * from each program, and answers its clock_gettime(CLOCK_REALTIME) through ptrace. For x86_64 hosts. */
#include <elf.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/user.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

static int stop_at_wall_clock(void) {
  struct sock_filter steps[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_clock_gettime, 0, 4),
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[0])),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, CLOCK_REALTIME_COARSE, 1, 0),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, CLOCK_REALTIME, 0, 1),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRACE),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
  };
  struct sock_fprog filter = {sizeof steps / sizeof *steps, steps};
  return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter);
}

/* A new stack has the count of arguments, the arguments, the environment, and then the auxiliary vector. */
static void hide_vdso(pid_t pid, unsigned long at) {
  at += 8 * (ptrace(PTRACE_PEEKDATA, pid, at, 0) + 2);
  while (ptrace(PTRACE_PEEKDATA, pid, at, 0) > 0) at += 8;
  long kind;
  for (at += 8; (kind = ptrace(PTRACE_PEEKDATA, pid, at, 0)) > 0; at += 16)
    if (kind == AT_SYSINFO_EHDR) ptrace(PTRACE_POKEDATA, pid, at, (long)AT_IGNORE);
}

static void tell_time(pid_t pid, struct user_regs_struct *registers, time_t began) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  ptrace(PTRACE_POKEDATA, pid, registers->rsi, now.tv_sec - began);
  ptrace(PTRACE_POKEDATA, pid, registers->rsi + 8, now.tv_nsec);
  registers->orig_rax = -1; /* The kernel skips the call. */
  registers->rax = 0;
  ptrace(PTRACE_SETREGS, pid, 0, registers);
}

int main(int count, char **words) {
  struct timespec began;
  clock_gettime(CLOCK_MONOTONIC, &began);
  pid_t first = count > 1 ? fork() : -1, pid;
  if (first == 0 && !ptrace(PTRACE_TRACEME, 0, 0, 0) && !raise(SIGSTOP) && !stop_at_wall_clock()) execvp(words[1], words + 1);
  if (first <= 0) return perror("in-1970"), 1;

  int status;
  waitpid(first, &status, 0);
  long children = PTRACE_O_TRACEFORK | PTRACE_O_TRACEVFORK | PTRACE_O_TRACECLONE;
  ptrace(PTRACE_SETOPTIONS, first, 0, children | PTRACE_O_TRACEEXEC | PTRACE_O_TRACESECCOMP | PTRACE_O_EXITKILL);
  ptrace(PTRACE_CONT, first, 0, 0);
  while ((pid = waitpid(-1, &status, __WALL)) > 0) {
    struct user_regs_struct registers;
    if (!WIFSTOPPED(status) || ptrace(PTRACE_GETREGS, pid, 0, &registers)) continue;
    int event = status >> 16;
    if (event == PTRACE_EVENT_EXEC) hide_vdso(pid, registers.rsp);
    if (event == PTRACE_EVENT_SECCOMP) tell_time(pid, &registers, began.tv_sec);
    /* Each new process begins with a SIGSTOP that is not meant for it. */
    ptrace(PTRACE_CONT, pid, 0, event || WSTOPSIG(status) == SIGSTOP ? 0L : (long)WSTOPSIG(status));
  }
  return 0;
}
